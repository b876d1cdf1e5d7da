/** Runs the kernels for Vision Transformers on the data of tests/browser/test_vit_kernels.py. */
import type { ObjectStore } from '../src/objects/store';
import { ENCODER_PREFIX, VIT_PREFIX } from '../src/schemas/generated/constants';
import type { Ref } from '../src/schemas/generated/protocol';
import { inputShape, parseManifest, sizeOf } from '../src/training/manifest';
import * as vit from '../src/training/vit/kernels';
import { openVit } from '../src/training/vit/threads';

export interface VitCommand {
  /** Rows of one block as float32, and a panel of one block. */
  readonly rows: Ref;
  readonly panel: Ref;
  readonly manifest: Ref;
  readonly pixels: Ref;
}

/** Calls after which browsers have optimized a kernel. */
const CALLS = 3_000;

/** Return the quantized rows, and all different results of each variant of the products. Rows get the scale 1. */
async function products(rows: Uint8Array, panel: Uint8Array): Promise<object> {
  // Addresses in the memory, far enough apart for the test's data. The rows begin at 0.
  const atPanel = 2 ** 16;
  const quantized = 2 ** 17;
  const out = 2 ** 18;
  const count = rows.length / (4 * vit.BLOCK);
  const memory = vit.newMemory(2 ** 19);
  const kernels = await vit.loadKernels(memory);
  const bytes = new Int8Array(memory.buffer);
  bytes.set(rows);
  bytes.set(panel, atPanel);
  kernels.quantize(0, count, quantized, vit.ROW_BLOCK);
  const activations = Array.from({ length: count }, (_, row) => {
    const address = quantized + row * vit.ROW_BLOCK;
    new Float32Array(memory.buffer, address + vit.BLOCK, 1).fill(1);
    return [...bytes.subarray(address, address + vit.BLOCK)];
  });
  const sums = new Float32Array(memory.buffer, out, count * vit.PANEL);
  const resultsOf = (multiply: () => void): number[][] => {
    const results: number[][] = [];
    for (let call = 0; call < CALLS; call++) {
      sums.fill(0);
      multiply();
      if (!results.at(-1)?.every((sum, index) => sum === sums[index])) results.push([...sums]);
    }
    return results;
  };
  const tiles = count / vit.TILE;
  return {
    activations,
    integers: vit.INTEGER_PRODUCTS.map((name) => resultsOf(() => kernels[name](quantized, tiles, 1, atPanel, out, 64))),
    // The first rows also serve as a panel.
    floats: vit.FLOAT_PRODUCTS.map((name) => resultsOf(() => kernels[name](0, 512, tiles, vit.BLOCK, 0, out, 64))),
  };
}

/** Return the features of the images, computed one by one and together on three threads, and the kernels' products. */
export async function runVit(objects: ObjectStore, command: VitCommand): Promise<object> {
  const manifest = parseManifest(await objects.get(command.manifest));
  const file = await objects.get(manifest.files[VIT_PREFIX] ?? manifest.files[ENCODER_PREFIX]!);
  const pixels = new Float32Array((await objects.get(command.pixels)).buffer);
  const size = sizeOf(inputShape(manifest.model));
  const count = pixels.length / size;
  // A thread answers once when it has loaded, and then after each pass.
  let answers = 0;
  globalThis.Worker = class extends Worker {
    constructor(url: string | URL, options?: WorkerOptions) {
      super(url, options);
      this.addEventListener('message', () => answers++);
    }
  };
  const single = await openVit(manifest, file, 1);
  const threaded = await openVit(manifest, file, 3);
  while (answers < 2) await new Promise((resolve) => setTimeout(resolve, 10));
  const features = [];
  for (const thinning of [1, 2, 4] as const) {
    const alone: number[] = [];
    for (let index = 0; index < pixels.length; index += size) {
      alone.push(...(await single.run(pixels.subarray(index, index + size), 1, thinning)));
    }
    features.push({ alone, together: [...(await threaded.run(pixels, count, thinning))] });
  }
  await threaded.release();
  const rows = await objects.get(command.rows);
  const panel = await objects.get(command.panel);
  return { features, answers, ...(await products(rows, panel)) };
}
