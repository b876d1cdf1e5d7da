/** Shows an image that is given as raw pixels. */
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { imageAt, type Images } from '../../training/shards';

/** Draw one image on a canvas of the same size, which the style sheet scales. */
export function ImageCanvas({ images, index, label }: { images: Images; index: number; label: string }): JSX.Element {
  const canvas = useRef<HTMLCanvasElement>(null);
  const { width, height, channels } = images;
  useEffect(() => {
    const bitmap = new ImageData(width, height);
    const pixels = imageAt(images, index);
    // The bitmap is RGBA. A grey image fills all three colours with its one channel.
    for (let pixel = 0; pixel < width * height; pixel++) {
      for (let channel = 0; channel < 3; channel++) {
        bitmap.data[4 * pixel + channel] = pixels[pixel * channels + Math.min(channel, channels - 1)]!;
      }
      bitmap.data[4 * pixel + 3] = 255;
    }
    canvas.current!.getContext('2d')!.putImageData(bitmap, 0, 0);
  }, [images, index]);
  return <canvas ref={canvas} width={width} height={height} role="img" aria-label={label} />;
}
