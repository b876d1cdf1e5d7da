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
/** Bytes of a block in a quantized row: its values, then its scale and the starts of its sums. */
export const ROW_BLOCK = BLOCK + 16;
/** Bytes of a block in a panel: the weights and a float32 scale for each column. */
export const PANEL_BLOCK = PANEL * (BLOCK + 4);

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

type Integers = (rows: number, tiles: number, blocks: number, panel: number, out: number, stride: number) => void;
type Floats = (
  rows: number,
  stride: number,
  tiles: number,
  inputs: number,
  panel: number,
  out: number,
  outStride: number,
) => void;

/** The functions that `kernels/index.ts` exports. */
export interface Kernels extends Record<Products['integers'], Integers>, Record<Products['floats'], Floats> {
  addRows(from: number, count: number, width: number, to: number, stride: number): void;
  copyRows(from: number, fromStride: number, count: number, width: number, to: number, stride: number): void;
  exponentials(rows: number, count: number, width: number, used: number, scale: number, factors: number): void;
  gelu(values: number, bytes: number): void;
  normalize(from: number, width: number, gains: number, epsilon: number, to: number): void;
  quantize(from: number, blocks: number, to: number, stride: number): void;
  scaleRows(from: number, factors: number, count: number, width: number, to: number, stride: number): void;
  transposeToPanels(from: number, stride: number, count: number, width: number, panels: number): void;
}

const binary = (): Uint8Array<ArrayBuffer> => fromBase64(dataUrl.slice(dataUrl.indexOf(',') + 1));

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
