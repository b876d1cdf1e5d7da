/** Opens the ZIP file of a model's folder. A file in it is unpacked only when it is read. */
import { unzipSync } from 'fflate';
import { MAX_FILE_BYTES } from './downloads';
import { InputError } from './problems';

/** Paths, each with a function that returns its file. */
export type Entries = readonly (readonly [path: string, read: () => Blob])[];

/** Return the files in a ZIP file, except those that are too large to unpack. Throws InputError. */
export async function unzip(zip: Blob): Promise<Entries> {
  if (zip.size > MAX_FILE_BYTES) {
    throw new InputError('model_too_large', 'the ZIP file is larger than 2 GiB', 'Load its folder.');
  }
  const bytes = new Uint8Array(await zip.arrayBuffer());
  const unpack = (filter: (file: { name: string; originalSize: number }) => boolean): Record<string, Uint8Array> => {
    try {
      return unzipSync(bytes, { filter });
    } catch {
      throw new InputError('model_invalid', 'the file is not a ZIP file, or is damaged');
    }
  };
  // A filter that refuses every file lists them without unpacking any.
  const paths: string[] = [];
  unpack(({ name, originalSize }) => {
    if (originalSize <= MAX_FILE_BYTES) paths.push(name);
    return false;
  });
  const read = (path: string): Blob => {
    const unpacked = unpack(({ name }) => name === path);
    return new Blob([unpacked[path] as Uint8Array<ArrayBuffer>]);
  };
  return paths.map((path) => [path, () => read(path)]);
}
