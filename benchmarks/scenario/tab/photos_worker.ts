/** Takes photos from their files to features with transformers.js, or times the ways to decode them. */
import { decode, newCanvas } from '../../../browser_client/src/site/pass/decode';
import { forModel, leastSideFor, prepare } from '../../../browser_client/src/site/pass/prepare';
import { serveCalls } from '../../../browser_client/src/site/pass/calls';
import { sha256Hex } from '../../../browser_client/src/objects/digest';
import type { Target } from '../../../browser_client/src/training/image_files';
import { transformers } from './transformers';

export type Dtype = 'q8' | 'fp32';

const bytesOf = async (file: File) => new Uint8Array(await file.arrayBuffer());

async function openPeer(dtype: Dtype, threads: number) {
  const { AutoImageProcessor, RawImage, SiglipVisionModel } = await transformers(threads);
  const processor = await AutoImageProcessor.from_pretrained('stock');
  const model = await SiglipVisionModel.from_pretrained('stock', { dtype });
  const { width, height } = processor.size;
  return async (files: readonly File[]) => {
    const began = performance.now();
    // Its processor would convert all pixels to RGB before it resizes them, which takes longer.
    const small = files.map(async (file) => (await RawImage.fromBlob(file)).resize(width, height));
    const inputs = await processor(await Promise.all(small));
    const decodingMs = performance.now() - began;
    return { features: (await model(inputs)).pooler_output.tolist() as number[][], decodingMs };
  };
}

function pixelsOf(bitmap: ImageBitmap): ImageData {
  const canvas = newCanvas(bitmap.width, bitmap.height);
  canvas.drawImage(bitmap, 0, 0);
  bitmap.close();
  return canvas.getImageData(0, 0, canvas.canvas.width, canvas.canvas.height);
}

/** Return the milliseconds of each step of a site, and of other ways to decode a photo. */
async function timeSteps(file: File, input: Target): Promise<Record<string, number>> {
  const times: Record<string, number> = {};
  const timed = async <T>(name: string, work: () => T | Promise<T>): Promise<T> => {
    const began = performance.now();
    const result = await work();
    times[name] = performance.now() - began;
    return result;
  };
  const chosen = { path: file.name, file };
  const bytes = await timed('read the file', () => bytesOf(file));
  await timed('hash it', () => sha256Hex(bytes));
  await timed('make pixels, sketch and thumbnail', () => prepare(chosen, bytes, input));
  const { data, width, height } = await timed('of that: decode at a reduced size', async () => {
    const canvas = await decode(chosen, bytes, leastSideFor(input));
    return canvas.getImageData(0, 0, canvas.canvas.width, canvas.canvas.height);
  });
  await timed('of that: resize as Pillow does', () => forModel({ data, width, height, channels: 3, step: 4 }, input));
  await timed('not used: decode at the full size', async () => pixelsOf(await createImageBitmap(file)));
  const resizing = { resizeWidth: input.width, resizeHeight: input.height, resizeQuality: 'high' } as const;
  await timed('not used: let createImageBitmap resize', async () => pixelsOf(await createImageBitmap(file, resizing)));
  return times;
}

let peer: Awaited<ReturnType<typeof openPeer>>;

export const FUNCTIONS = {
  async open(dtype: Dtype, threads: number) {
    peer = await openPeer(dtype, threads);
  },
  pass: (files: readonly File[]) => peer(files),
  timeSteps,
};

serveCalls(FUNCTIONS);
