/**
 * Loads the WebAssembly kernels for Vision Transformers, whose sources are in browser_client/kernels. Their arguments
 * are counts, and addresses and strides in bytes. The matrix products come in variants that differ only in speed.
 */
import dataUrl from '../../../kernels/build/kernels.wasm?url&inline';
import { fromBase64 } from '../../schemas/bytes';

/** A product handles a tile of so many rows, and a panel of so many columns, at a time. */
export const TILE = 4;
export const PANEL = 16;
/** So many quantized values share one scale. */
export const BLOCK = 128;
/**
 * Bytes of a block in a quantized row of activations: one for each value, and 16 for the scale and the initial values
 * of its dot products. Those cancel the offset of 64 with which weights are stored.
 */
export const ROW_BLOCK = BLOCK + 16;
/** Bytes of a block in a panel: the weights and a float32 scale for each column. */
export const PANEL_BLOCK = PANEL * (BLOCK + 4);

/** 8 or 16 is the number of columns whose sums stay in registers. Integers are added in 16 bits, or `In32Bits`. */
export const INTEGER_PRODUCTS = ['integers8', 'integers16', 'integers8In32Bits', 'integers16In32Bits'] as const;
export const FLOAT_PRODUCTS = ['floats8', 'floats16'] as const;

/** The variants of the products that are used. */
export interface Products {
  readonly integers: (typeof INTEGER_PRODUCTS)[number];
  readonly floats: (typeof FLOAT_PRODUCTS)[number];
}

/** The variants from which `Products` may be chosen. */
export interface Variants {
  readonly integers: readonly Products['integers'][];
  readonly floats: readonly Products['floats'][];
}

/** Add the product of quantized rows and a panel of weights to the rows at `out`. */
type Integers = (rows: number, tiles: number, blocks: number, panel: number, out: number, stride: number) => void;
/** Write the product of float32 rows with `inputs` values and a float32 panel to the rows at `out`. */
type Floats = (
  rows: number,
  stride: number,
  tiles: number,
  inputs: number,
  panel: number,
  out: number,
  outStride: number,
) => void;

/** The functions that `kernels/index.ts` exports. A row has `width` bytes, and a stride leads to the next row. */
export interface Kernels extends Record<Products['integers'], Integers>, Record<Products['floats'], Floats> {
  /** Add one row to each of `count` others. */
  addRows(from: number, count: number, width: number, to: number, stride: number): void;
  copyRows(from: number, fromStride: number, count: number, width: number, to: number, stride: number): void;
  /** Compute the softmax of each row's first `used` values without its division, and write 1 / sum to `factors`. */
  exponentials(rows: number, count: number, width: number, used: number, scale: number, factors: number): void;
  gelu(values: number, bytes: number): void;
  /** Write the layer norm of one row. Its offsets follow the `gains` in memory. */
  normalize(from: number, width: number, gains: number, epsilon: number, to: number): void;
  quantize(from: number, blocks: number, to: number, stride: number): void;
  /** Copy consecutive rows, each multiplied by its factor. */
  scaleRows(from: number, factors: number, count: number, width: number, to: number, stride: number): void;
  /** Make rows the columns of panels. */
  transposeToPanels(from: number, stride: number, count: number, width: number, panels: number): void;
}

const binary = (): Uint8Array<ArrayBuffer> => fromBase64(dataUrl.slice(dataUrl.indexOf(',') + 1));

/** Return whether the browser supports relaxed SIMD. The kernels use it, so their binary is invalid without it. */
export const hasRelaxedSimd = (): boolean => WebAssembly.validate(binary());

/** Return a memory that threads can share. A page that is not cross-origin isolated can use it in one thread. */
export function newMemory(bytes: number): WebAssembly.Memory {
  const pages = Math.ceil(bytes / 2 ** 16);
  return new WebAssembly.Memory({ initial: pages, maximum: pages, shared: true });
}

export async function loadKernels(memory: WebAssembly.Memory): Promise<Kernels> {
  const { instance } = await WebAssembly.instantiate(binary(), { env: { memory } });
  return instance.exports as unknown as Kernels;
}
