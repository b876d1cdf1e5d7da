/**
 * Finds the variants of the WebAssembly kernels for matrix products that this browser computes correctly. It compares
 * the product of one tile and one panel with the same product in JavaScript. "Inputs" are the dimension that the
 * product sums over. Each row here is one block.
 *
 * The baseline compiler of V8 11.3 to 11.8 gives wrong sums for the variants that add in 32 bits. A kernel's first call
 * is the one to check, because it is not optimized yet.
 */
import {
  BLOCK,
  FLOAT_PRODUCTS,
  INTEGER_PRODUCTS,
  type Kernels,
  PANEL,
  ROW_BLOCK,
  TILE,
  type Variants,
} from './kernels';

/**
 * The byte addresses of the check's matrices. They borrow the start of the memory, where `ProductTimer` needs
 * `TIMER_BYTES` of zeros, so the check clears them afterwards.
 */
const AT = { rows: 0, quantized: 2_048, panel: 4_096, out: 8_192, end: 12_288 } as const;
/** Inputs of the product of floats. With this many, its panel has the size of the rows, and can reuse their values. */
const FLOAT_INPUTS = (TILE * BLOCK) / PANEL;
/** Integer weights are stored plus this number. */
const WEIGHT_OFFSET = 64;
/** Inputs of one column that stand side by side in a panel of integers. */
const GROUP = 4;
/** Largest error that the rounding of a row's scale explains. A wrong sum is off by whole products. */
const TOLERANCE = 1e-5;

/**
 * Return a test value from -11 to 11, without a short pattern that could hide a wrong index. The values are small
 * enough that the kernels' 16-bit sums cannot overflow.
 */
const sample = (index: number): number => ((index * index + 3 * index) % 23) - 11;

/** Return the variants that compute the test product correctly. Throws if none does, for integers or for floats. */
export function correctVariants(kernels: Kernels, memory: WebAssembly.Memory): Variants {
  const floats = (address: number, count: number): Float32Array => new Float32Array(memory.buffer, address, count);
  const rows = floats(AT.rows, TILE * BLOCK);
  rows.set(rows.map((_, index) => sample(index)));
  const out = floats(AT.out, TILE * PANEL);
  /** Return whether a kernel's call leaves the expected values in `out`. */
  const computes = (expected: readonly number[], multiply: () => void): boolean => {
    out.fill(0);
    multiply();
    return expected.every((value, index) => Math.abs(out[index]! - value) <= TOLERANCE * Math.abs(value));
  };

  // The rows also serve as the panel of floats.
  const floatProduct = product(FLOAT_INPUTS, (row, input, column) => {
    return rows[row * BLOCK + input]! * rows[input * PANEL + column]!;
  });
  const integerProduct = prepareIntegers(kernels, memory);
  const rowStride = Float32Array.BYTES_PER_ELEMENT * BLOCK;
  const outStride = Float32Array.BYTES_PER_ELEMENT * PANEL;
  const tiles = 1;
  const blocks = 1;
  const variants = {
    integers: INTEGER_PRODUCTS.filter((name) =>
      computes(integerProduct, () => kernels[name](AT.quantized, tiles, blocks, AT.panel, AT.out, outStride)),
    ),
    floats: FLOAT_PRODUCTS.filter((name) =>
      computes(floatProduct, () => kernels[name](AT.rows, rowStride, tiles, FLOAT_INPUTS, AT.rows, AT.out, outStride)),
    ),
  };
  new Uint8Array(memory.buffer, 0, AT.end).fill(0);
  if (variants.integers.length === 0 || variants.floats.length === 0) {
    throw new Error('this browser multiplies matrices wrongly with relaxed SIMD; update it');
  }
  return variants;
}

/** Quantize the rows, write a panel of integers with the scale 1, and return their product. */
function prepareIntegers(kernels: Kernels, memory: WebAssembly.Memory): number[] {
  // Each of the tile's rows is one block, so this quantizes `TILE` blocks and writes them `ROW_BLOCK` bytes apart.
  kernels.quantize(AT.rows, TILE, AT.quantized, ROW_BLOCK);
  const bytes = new Int8Array(memory.buffer, 0, AT.end);
  // The shift by 7 gives each column different weights.
  const weightOf = (input: number, column: number): number => sample(input + 7 * column);
  // A panel is stored as [group of inputs, column, input within the group].
  for (let input = 0; input < BLOCK; input++) {
    const group = AT.panel + Math.floor(input / GROUP) * GROUP * PANEL;
    for (let column = 0; column < PANEL; column++) {
      bytes[group + column * GROUP + (input % GROUP)] = weightOf(input, column) + WEIGHT_OFFSET;
    }
  }
  // A panel's weights are followed by a float32 scale for each column.
  new Float32Array(memory.buffer, AT.panel + BLOCK * PANEL, PANEL).fill(1);
  // A quantized row takes `ROW_BLOCK` bytes, and begins with its int8 values and their float32 scale.
  const startOf = (row: number): number => AT.quantized + row * ROW_BLOCK;
  const scaleOf = (row: number): number => new Float32Array(memory.buffer, startOf(row) + BLOCK, 1)[0]!;
  const sums = product(BLOCK, (row, input, column) => bytes[startOf(row) + input]! * weightOf(input, column));
  return sums.map((sum, index) => sum * scaleOf(Math.floor(index / PANEL)));
}

/** Return the sums over the inputs for a tile, row by row. */
function product(inputs: number, term: (row: number, input: number, column: number) => number): number[] {
  return Array.from({ length: TILE * PANEL }, (_, index) => {
    let sum = 0;
    for (let input = 0; input < inputs; input++) sum += term(Math.floor(index / PANEL), input, index % PANEL);
    return sum;
  });
}
