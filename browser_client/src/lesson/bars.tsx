/** The components with which a pupil tries a model on a photo. */
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { Guess } from '../training/logits';
import { drawCentre } from '../training/shrink';
import './bars.css';

interface ButtonProps {
  readonly text: string;
  /** The name for screen readers, if the text does not tell the button from others. */
  readonly name?: string;
  /** Whether a phone opens its camera, or lets the person choose one or several existing photos. */
  readonly source: 'camera' | 'one' | 'several';
  readonly isQuiet?: boolean;
  readonly onChoose: (files: readonly File[]) => void;
}

export function PhotoButton({ text, name = text, source, isQuiet = false, onChoose }: ButtonProps): JSX.Element {
  const choose = (input: HTMLInputElement): void => {
    const files = [...(input.files ?? [])];
    // Otherwise the browser ignores a second choice of the same file.
    input.value = '';
    if (files.length > 0) onChoose(files);
  };
  return (
    <label class={isQuiet ? 'button photo-button quiet' : 'button photo-button'}>
      {text}
      <input
        type="file"
        class="unseen"
        accept="image/*"
        aria-label={name}
        multiple={source === 'several'}
        {...(source === 'camera' && { capture: 'environment' })}
        onChange={(event) => choose(event.currentTarget)}
      />
    </label>
  );
}

/**
 * A square photo, `side` pixels wide. It is a canvas, because the Content-Security-Policy forbids blob URLs in images.
 */
export function Picture({ photo, name, side }: { photo: Blob; name: string; side: number }): JSX.Element {
  const canvas = useRef<HTMLCanvasElement>(null);
  useEffect(() => {
    let isShown = true;
    void createImageBitmap(photo).then((bitmap) => {
      if (isShown && canvas.current) drawCentre(canvas.current.getContext('2d')!, bitmap);
      else bitmap.close();
    });
    return () => {
      isShown = false;
    };
  }, [photo]);
  return <canvas ref={canvas} class="picture" width={side} height={side} role="img" aria-label={name} />;
}

interface BarsProps {
  /** A square photo, as `shrunk` returns it. */
  readonly photo: Blob;
  readonly things: readonly string[];
  /** The model's guesses, the best first. Null while it computes. */
  readonly guesses: readonly Guess[] | null;
}

/** A photo with the model's prediction, and its probability for each thing. */
export function Bars({ photo, things, guesses }: BarsProps): JSX.Element {
  const best = guesses?.[0]?.index;
  return (
    <div class="tried">
      <Picture photo={photo} name="Your new photo" side={256} />
      <p role="status" aria-label="Answer">
        {best === undefined ? 'The model is looking …' : 'The model says: '}
        {best !== undefined && <bdi>{things[best]}</bdi>}
      </p>
      <ul aria-label="How sure the model is">
        {things.map((thing, thingIndex) => {
          const guess = guesses?.find(({ index }) => index === thingIndex);
          const percent = Math.round(100 * (guess?.share ?? 0));
          // bars.css draws a bar of the length `--share` in the colour `--here`. Things reuse the dashboard's palette
          // for runs.
          return (
            <li key={thingIndex} style={{ '--here': `var(--run-${thingIndex})`, '--share': `${percent}%` }}>
              <bdi>{thing}</bdi> <span>{guesses && `${percent}%`}</span>
            </li>
          );
        })}
      </ul>
    </div>
  );
}
