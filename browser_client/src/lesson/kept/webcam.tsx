/** Takes a photo with a laptop's camera, which a file input does not offer. The camera is on only for that photo. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';

interface Props {
  readonly onPhoto: (photo: ImageBitmap) => void;
  readonly onProblem: (text: string) => void;
}

export function Webcam({ onPhoto, onProblem }: Props): JSX.Element {
  const video = useRef<HTMLVideoElement>(null);
  const [state, setState] = useState<'off' | 'starting' | 'on'>('off');
  /** Start the camera at the first press, and take the photo at the second. */
  const press = async (view: HTMLVideoElement): Promise<void> => {
    if (state === 'starting') return;
    try {
      if (state === 'off') {
        setState('starting');
        view.srcObject = await navigator.mediaDevices.getUserMedia({ video: true });
        await view.play();
        return setState('on');
      }
      onPhoto(await createImageBitmap(view));
    } catch {
      onProblem('The camera does not work. Allow this file to use it, or choose a photo.');
    }
    // Turn the camera off, both after the photo and after a failure.
    for (const track of (view.srcObject as MediaStream | null)?.getTracks() ?? []) track.stop();
    setState('off');
  };
  return (
    <>
      <button type="button" class="button photo-button" onClick={() => void press(video.current!)}>
        {{ off: 'Use the camera', starting: 'Waiting for the camera …', on: 'Take the photo' }[state]}
      </button>
      <video ref={video} class="picture" hidden={state !== 'on'} muted playsInline />
    </>
  );
}
