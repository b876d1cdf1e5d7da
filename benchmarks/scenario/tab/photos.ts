/** The functions that benchmarks/labels/tab_speed.py calls. They work on the files of the page's input. */
import { Caller } from '../../../browser_client/src/site/pass/calls';
import { BATCH, Encoder } from '../../../browser_client/src/site/pass/encoder';
import { featuresOf } from '../../../browser_client/src/site/pass/trying';
import { parseManifest } from '../../../browser_client/src/training/manifest';
import type { Dtype, FUNCTIONS } from './photos_worker';
import WORKER_URL from './photos_worker.ts?worker&url';

interface Setting {
  readonly dtype: Dtype;
  readonly workers: number;
  readonly threads: number;
}

const chosen = (): File[] => [...document.querySelector('input')!.files!];
const newWorker = () => new Caller<typeof FUNCTIONS>(WORKER_URL, 'photos');
const encoderOf = (manifest: string): Encoder =>
  new Encoder({ manifest: parseManifest(manifest), gateway: `${location.origin}/cases/`, token: '' });

let workers: Caller<typeof FUNCTIONS>[] = [];

/** Let each worker load transformers.js and the model, and pass a first photo. */
export async function openPeer({ dtype, workers: count, threads }: Setting): Promise<void> {
  workers = Array.from({ length: count }, newWorker);
  await Promise.all(workers.map((worker) => worker.call('open', dtype, threads)));
  await Promise.all(workers.map((worker) => worker.call('pass', chosen().slice(0, 1))));
}

/** Pass the photos with transformers.js, and end its workers. */
export async function runPeer(batch: number): Promise<object> {
  const files = chosen();
  const features: number[][] = [];
  let decodingMs = 0;
  let next = 0;
  const began = performance.now();
  const work = async (worker: (typeof workers)[number]): Promise<void> => {
    while (next < files.length) {
      const first = next;
      next += batch;
      const passed = await worker.call('pass', files.slice(first, next));
      passed.features.forEach((row, index) => (features[first + index] = row));
      decodingMs += passed.decodingMs;
    }
  };
  await Promise.all(workers.map(work));
  const milliseconds = performance.now() - began;
  for (const worker of workers) worker.end();
  return { decodingShare: decodingMs / workers.length / milliseconds, features };
}

/** Return the features that a site in a browser gets. */
export async function features(manifest: string): Promise<number[][]> {
  const encoder = encoderOf(manifest);
  const files = chosen().map((file) => ({ path: file.name, file }));
  const { photos } = await featuresOf(files, encoder).finally(() => encoder.release());
  return photos.map((photo) => [...photo.features]);
}

/** Return the milliseconds of each step for each photo, while nothing else runs. */
export async function steps(manifest: string): Promise<Record<string, number>[]> {
  const encoder = encoderOf(manifest);
  const { width, height, channels } = encoder.input;
  const batch = Array.from({ length: BATCH }, () => new Uint8Array(width * height * channels).map((_, at) => at));
  const worker = newWorker();
  const all = [];
  await encoder.load();
  for (const file of chosen()) {
    const times = await worker.call('timeSteps', file, encoder.input);
    const began = performance.now();
    await Promise.all(batch.map((pixels) => encoder.encode(pixels)));
    all.push({ 'run the encoder on all threads': (performance.now() - began) / BATCH, ...times });
  }
  worker.end();
  encoder.release();
  return all;
}
