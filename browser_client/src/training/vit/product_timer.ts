/**
 * Finds the fastest variants of the WebAssembly kernels for matrix products. All variants give the same results, but
 * their speed depends on the processor and on the browser's flags. So they are timed before each of the first forward
 * passes.
 */
import type { Kernels, Products, Variants } from './kernels';

/** Bytes of zeros that `ProductTimer` needs at the start of the memory. */
export const TIMER_BYTES = 2 ** 14;
/** Milliseconds of one measurement. Some browsers round their clock to one. Longer ones are often interrupted. */
const TRIAL_MS = 1;
/** Measurements of each variant before a pass. On a busy machine, one of them should be undisturbed. */
const TRIALS = 6;
/** Passes before which the variants are measured. Browsers optimize a function only after it has run for some time. */
const TIMED_PASSES = 8;
const CALLS_PER_CLOCK_READING = 16;

/**
 * The size of the timed products. Both factors are the zeros at address 0. The result goes behind them, within
 * `TIMER_BYTES`, in rows of 16 float32. Strides are in bytes.
 */
const TILES = 8;
const INTEGER_BLOCKS = 2;
const FLOAT_INPUTS = 64;
const FLOAT_STRIDE = 4 * FLOAT_INPUTS;
const OUT_ADDRESS = 12_288;
const OUT_STRIDE = 64;

export class ProductTimer {
  /**
   * The most calls per millisecond of each variant. The best trial counts, because other programs can only slow one.
   */
  readonly #rates = new Map<string, number>();
  #passes = 0;

  constructor(
    private readonly kernels: Kernels,
    private readonly variants: Variants,
  ) {}

  /**
   * Return the fastest variants so far, for quantized and for float32 values. Each of the first `TIMED_PASSES` calls
   * measures all variants again.
   */
  fastest(): Products {
    this.#passes += 1;
    // The two zeros in each call are the addresses of the left and the right factor.
    return {
      integers: this.#fastestOf(this.variants.integers, (name) =>
        this.kernels[name](0, TILES, INTEGER_BLOCKS, 0, OUT_ADDRESS, OUT_STRIDE),
      ),
      floats: this.#fastestOf(this.variants.floats, (name) =>
        this.kernels[name](0, FLOAT_STRIDE, TILES, FLOAT_INPUTS, 0, OUT_ADDRESS, OUT_STRIDE),
      ),
    };
  }

  #fastestOf<Name extends string>(names: readonly Name[], call: (name: Name) => void): Name {
    const trials = this.#passes <= TIMED_PASSES ? TRIALS : 0;
    for (let trial = 0; trial < trials; trial++) {
      for (const name of names) this.#time(name, call);
    }
    return names.reduce((best, name) => (this.#rates.get(name)! > this.#rates.get(best)! ? name : best));
  }

  #time<Name extends string>(name: Name, call: (name: Name) => void): void {
    const started = performance.now();
    let calls = 0;
    let elapsed = 0;
    while (elapsed < TRIAL_MS) {
      for (let repeat = 0; repeat < CALLS_PER_CLOCK_READING; repeat++) call(name);
      calls += CALLS_PER_CLOCK_READING;
      elapsed = performance.now() - started;
    }
    this.#rates.set(name, Math.max(calls / elapsed, this.#rates.get(name) ?? 0));
  }
}
