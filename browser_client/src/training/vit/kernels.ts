/** Loads the WebAssembly kernels of the folder `kernels`, and finds the fastest variants of their products. */
import dataUrl from '../../../kernels/build/kernels.wasm?url&inline';
import { fromBase64 } from '../../schemas/bytes';

/** Rows of a tile, columns of a panel, and inputs of a block. `kernels/products.ts` explains these terms. */
export const [TILE, PANEL, BLOCK] = [4, 16, 128];
/** Bytes of a block in a quantized row, and in a panel. */
export const [ROW_BLOCK, PANEL_BLOCK] = [BLOCK + 16, PANEL * (BLOCK + 4)];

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
  return (await WebAssembly.instantiate(binary(), { env: { memory } })).instance.exports as unknown as Kernels;
}

/** Bytes of zeros that `ProductTimer` needs at the start of the memory. */
export const TIMER_BYTES = 2 ** 14;
/** Milliseconds of one measurement. Some browsers round their clock to one. */
const TRIAL_MS = 2;
/** Number of measurements of each variant. Browsers optimize a function only after it has run for some time. */
const TRIALS = 24;

/** Times the variants of the products, because the fastest depends on the processor and on the browser's flags. */
export class ProductTimer {
  /** The most calls per millisecond so far. Other programs can only lower this number. */
  readonly #rates = new Map<string, number>();
  #trials = 0;

  constructor(
    private readonly kernels: Kernels,
    private readonly variants: Variants,
  ) {}

  /** Return the fastest variants so far. The first calls take 12 milliseconds to measure them again. */
  fastest(): Products {
    this.#trials += 1;
    return {
      integers: this.#fastestOf(this.variants.integers, (name) => this.kernels[name](0, 8, 2, 0, 12_288, 64)),
      floats: this.#fastestOf(this.variants.floats, (name) => this.kernels[name](0, 256, 8, 64, 0, 12_288, 64)),
    };
  }

  #fastestOf<Name extends string>(names: readonly Name[], call: (name: Name) => void): Name {
    for (const name of this.#trials <= TRIALS ? names : []) {
      const started = performance.now();
      let [calls, elapsed] = [0, 0];
      while (elapsed < TRIAL_MS) {
        for (const end = calls + 16; calls < end; calls++) call(name);
        elapsed = performance.now() - started;
      }
      this.#rates.set(name, Math.max(calls / elapsed, this.#rates.get(name) ?? 0));
    }
    return names.reduce((best, name) => (this.#rates.get(name)! > this.#rates.get(best)! ? name : best));
  }
}
