/** Passes photos that the owner only wants to try. Nothing of them is stored. */
import type { Encoder } from './encoder';
import { type ChosenFile, pathsBeside } from './files';
import { inLanes } from './lanes';
import type { PassOptions } from './pass';
import { Counter } from './progress';
import { Readers } from './readers';
import { byCause, type Cause, type Unreadable, UnreadableError } from './unreadable';

export interface TriedPhoto {
  readonly id: string;
  readonly path: string;
  readonly features: Float32Array<ArrayBuffer>;
  /** A JPEG. */
  readonly thumbnail: Blob;
}

export interface Tried {
  /** In the order of the files. */
  readonly photos: readonly TriedPhoto[];
  readonly unreadable: readonly Unreadable[];
  /** The paths of the files that are no photos. */
  readonly others: readonly string[];
}

/** Return the features of the readable photos, or after an abort of those that are finished. Throws PassError. */
export async function featuresOf(
  files: readonly ChosenFile[],
  encoder: Encoder,
  { onProgress, signal }: Pick<PassOptions, 'onProgress' | 'signal'> = {},
): Promise<Tried> {
  const readers = new Readers();
  const passed = new Map<ChosenFile, TriedPhoto>();
  const unreadable: { path: string; cause: Cause }[] = [];
  let others: string[];
  try {
    const photos = await readers.photosAmong(files);
    others = pathsBeside(photos, files);
    const counter = new Counter(0, photos.length);
    await inLanes(photos, signal, async (file, stop) => {
      const { path } = file;
      try {
        const { id, pixels, thumbnail } = await readers.prepare(file, encoder.input);
        const features = await encoder.encode(pixels, stop);
        passed.set(file, { id, path, features, thumbnail: new Blob([thumbnail], { type: 'image/jpeg' }) });
      } catch (error) {
        if (!(error instanceof UnreadableError)) throw error;
        unreadable.push({ path, cause: error.cause });
      }
      counter.count(passed.has(file));
      if (!stop.aborted) onProgress?.(counter.progress);
    });
  } finally {
    readers.close();
  }
  const photos = files.flatMap((file) => passed.get(file) ?? []);
  return { photos, unreadable: byCause(unreadable), others };
}
