/** Draws a photo on a canvas, because an `<img>` could not send the token. */
import { createContext, type JSX } from 'preact';
import { useContext, useEffect, useRef } from 'preact/hooks';

/** About 20 MB of JPEG files. */
const KEPT_PHOTOS = 2_000;
/** Browsers open six connections to a server. Corrections must not wait behind photos. */
const PARALLEL_REQUESTS = 4;

/** Downloads photos. Those that have left the screen before their turn are skipped. */
export class Thumbnails {
  readonly #kept = new Map<string, Blob>();
  readonly #waiting: (() => void)[] = [];
  #requests = 0;

  constructor(private readonly download: (photo: string, isLarge: boolean) => Promise<Blob>) {}

  /** A large photo is not kept, and does not wait behind the small ones. */
  getLarge(photo: string): Promise<Blob> {
    return this.download(photo, true);
  }

  async get(photo: string, signal: AbortSignal): Promise<Blob> {
    const kept = this.#kept.get(photo);
    if (kept !== undefined) return kept;
    if (this.#requests < PARALLEL_REQUESTS) this.#requests += 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      signal.throwIfAborted();
      const jpeg = await this.download(photo, false);
      if (this.#kept.size >= KEPT_PHOTOS) this.#kept.delete(this.#kept.keys().next().value!);
      this.#kept.set(photo, jpeg);
      return jpeg;
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#requests -= 1;
      else next();
    }
  }
}

/** `isOnline` lets photos that failed try again when the server is back. */
export const ThumbnailSource = createContext<{ thumbnails: Thumbnails; isOnline: boolean } | null>(null);

export function Thumbnail({ photo, isLarge = false }: { photo: string; isLarge?: boolean }): JSX.Element {
  const { thumbnails, isOnline } = useContext(ThumbnailSource)!;
  const canvas = useRef<HTMLCanvasElement>(null);
  useEffect(() => {
    const element = canvas.current!;
    const shown = new AbortController();
    const draw = async (): Promise<void> => {
      const jpeg = isLarge ? thumbnails.getLarge(photo) : thumbnails.get(photo, shown.signal);
      const bitmap = await createImageBitmap(await jpeg);
      element.width = bitmap.width;
      element.height = bitmap.height;
      // A canvas in main memory costs less than one on the GPU, if it is drawn only once.
      element.getContext('2d', { willReadFrequently: true })!.drawImage(bitmap, 0, 0);
      bitmap.close();
      element.dataset.state = 'drawn';
    };
    draw().catch(() => (element.dataset.state = 'missing'));
    return () => shown.abort();
  }, [photo, isOnline]);
  return <canvas key={photo} ref={canvas} class="thumbnail" width={1} height={1} aria-hidden="true" />;
}
