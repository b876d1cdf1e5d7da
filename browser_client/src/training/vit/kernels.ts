/**
 * Loads the WebAssembly kernels for Vision Transformers, whose sources are in browser_client/kernels. Their arguments
 * are counts, and addresses and strides in bytes. The matrix products come in variants that differ only in speed.
 */
import dataUrl from '../../../kernels/build/kernels.wasm?url&inline';
import { fromBase64 } from '../../schemas/bytes';

/**
 * A matrix product multiplies rows of activations, one for each token, by a matrix of weights. It takes `TILE` rows (a
 * tile) and `PANEL` columns of the weights (a panel) at a time, so that their sums can stay in registers. These sizes
 * and the following ones are also compiled into the kernels, and must be changed in both places.
 */
export const TILE = 4;
export const PANEL = 16;
/** Integer products quantize their inputs to 8 bits in blocks of this many values. Each block has its own scale. */
export const BLOCK = 128;
/**
 * Bytes of a block in a quantized row of activations: one for each value, and 16 for the scale and the initial values
 * of its dot products. The SIMD instruction needs weights from 0 to 127, so they are stored plus 64. To cancel that, a
 * dot product starts at -64 times the sum of its activations.
 */
export const ROW_BLOCK = BLOCK + 16;
/** Bytes of a block in a panel: the weights and a float32 scale for each column. */
export const PANEL_BLOCK = PANEL * (BLOCK + 4);

/**
 * The names of the products' variants. 8 or 16 is the number of vectors of sums that stay in registers. Integers are
 * added in 16 bits, unless the name ends in `In32Bits`. Which variant is the fastest depends on the processor.
 */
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

/** In place of the address of a bias, this makes a product of integers add to its output. */
export const NO_BIAS = 0;

/**
 * Write the product of quantized rows and a panel of weights, plus a bias, to float32 rows that are `stride` bytes
 * apart. `rows`, `panel`, `out` and `bias` are addresses. There are `tiles * TILE` rows of `blocks` blocks, stored as
 * [blocks, rows]. An omitted `bias` arrives as `NO_BIAS`.
 */
type Integers = (
  rows: number,
  tiles: number,
  blocks: number,
  panel: number,
  out: number,
  stride: number,
  bias?: number,
) => void;
/**
 * Write the product of `tiles * TILE` float32 rows with `inputs` values and a float32 panel [inputs, PANEL] to the rows
 * at `out`. `rows`, `panel` and `out` are addresses.
 */
type Floats = (
  rows: number,
  stride: number,
  tiles: number,
  inputs: number,
  panel: number,
  out: number,
  outStride: number,
) => void;

/**
 * The functions that `kernels/index.ts` exports. Most read float32 rows at the address `from`, and write to the address
 * `to`. There are `count` rows of `width` bytes, and a stride is the number of bytes from one row to the next.
 */
export interface Kernels extends Record<Products['integers'], Integers>, Record<Products['floats'], Floats> {
  /** Add one row to each of `count` others. */
  addRows(from: number, count: number, width: number, to: number, stride: number): void;
  /** Copy rows. With a `fromStride` of 0, the same row is copied to each target. */
  copyRows(from: number, fromStride: number, count: number, width: number, to: number, stride: number): void;
  /**
   * Replace the first `used` values of each row by the numerators of the softmax of `scale` times these values. Write
   * each row's 1 / sum to the address `factors`, with which `scaleRows` does the division later.
   */
  exponentials(rows: number, count: number, width: number, used: number, scale: number, factors: number): void;
  /** Apply GELU in place to this many bytes at the address `values`. */
  gelu(values: number, bytes: number): void;
  /** Write the layer norm of one row. Its offsets follow the `gains` in memory. */
  normalize(from: number, width: number, gains: number, epsilon: number, to: number): void;
  /** Convert consecutive blocks of float32 into quantized ones of `ROW_BLOCK` bytes, written `stride` bytes apart. */
  quantize(from: number, blocks: number, to: number, stride: number): void;
  /** Copy consecutive rows, each multiplied by its factor. */
  scaleRows(from: number, factors: number, count: number, width: number, to: number, stride: number): void;
  /** Write rows as the columns of panels at the address `panels`, so that a product multiplies by their transpose. */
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
