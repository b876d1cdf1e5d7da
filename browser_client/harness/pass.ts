/** Passes photos as a site in a browser does, for tests/browser/test_tab_pass.py. */
import { Encoder } from '../src/site/pass/encoder';
import { type ChosenFile, filesOf } from '../src/site/pass/files';
import { passPhotos } from '../src/site/pass/pass';
import { encoderBytes, whyNoEncoder } from '../src/site/pass/plan';
import type { Progress } from '../src/site/pass/progress';
import { Readers } from '../src/site/pass/readers';
import { featuresOf } from '../src/site/pass/trying';
import { UnreadableError } from '../src/site/pass/unreadable';
import { openSite } from '../src/site/storage/open_site';
import type { Target } from '../src/training/image_files';
import { parseManifest } from '../src/training/manifest';

const input = document.body.appendChild(Object.assign(document.createElement('input'), { type: 'file' }));
input.webkitdirectory = true;
const site = openSite('harness');
const base64 = (bytes: Uint8Array): string => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));

/** Return the files of the page's input, or else the objects with these digests by their paths. */
async function chosen(objects: Readonly<Record<string, string>> | null): Promise<ChosenFile[]> {
  if (objects === null) return filesOf(input);
  const download = async (digest: string): Promise<Blob> => (await fetch(`objects/${digest}`)).blob();
  return Promise.all(Object.entries(objects).map(async ([path, digest]) => ({ path, file: await download(digest) })));
}

const encoderOf = (manifest: string): Encoder =>
  new Encoder({ manifest: parseManifest(manifest), gateway: new URL('./', location.href).href, token: '' });

export async function plan(text: string): Promise<object> {
  const manifest = parseManifest(text);
  return { bytes: await encoderBytes(manifest), obstacle: await whyNoEncoder(manifest) };
}

/** Return what becomes of each file, or the cause for which it is unreadable. */
export async function prepare(target: Target, objects: Record<string, string> | null = null): Promise<object> {
  const readers = new Readers();
  const results: Record<string, object> = {};
  for (const file of await chosen(objects)) {
    try {
      const { id, pixels, sketch, thumbnail } = await readers.prepare(file, target);
      results[file.path] = { id, pixels: base64(pixels), sketch: base64(sketch), thumbnail: base64(thumbnail) };
    } catch (error) {
      if (!(error instanceof UnreadableError)) throw error;
      results[file.path] = { cause: error.cause };
    }
  }
  readers.close();
  return results;
}

/** Return the features of each readable file. */
export async function tryOut(manifest: string, objects: Record<string, string> | null = null): Promise<object> {
  const encoder = encoderOf(manifest);
  const { photos } = await featuresOf(await chosen(objects), encoder).finally(() => encoder.release());
  return Object.fromEntries(photos.map(({ path, features }) => [path, [...features]]));
}

/** Pass the chosen folder, and stop once `stopAfter` files are done. Return what has happened, and what is stored. */
export async function pass(manifest: string, stopAfter = Infinity): Promise<object> {
  const { record } = (await site)!;
  const encoder = encoderOf(manifest);
  const stop = new AbortController();
  const steps: Progress[] = [];
  const announced: string[] = [];
  const outcome = await passPhotos(await chosen(null), encoder, record, {
    onProgress(progress) {
      steps.push(progress);
      if (progress.done >= stopAfter) stop.abort();
    },
    onPassed: (photos) => announced.push(...photos.map(({ id }) => id)),
    signal: stop.signal,
  }).catch((error: Error) => ({ error: error.name, message: error.message }));
  encoder.release();
  const files = await record.files();
  const ids = Object.fromEntries(files.map(({ name, photo }) => [name, photo]));
  const features = [...(await record.features(encoder.key, Object.values(ids)))];
  return { ...outcome, steps, announced, ids, features };
}
