/**
 * The operators of a Vision Transformer between its matrix products, in AssemblyScript with SIMD. A `usize` is an address
 * or a number of bytes. Rows are float32, their `width` is a multiple of 64 bytes, and a `stride` leads to the next row.
 *
 * Loops take two neighbouring vectors at a time, which Chromium can join.
 */
import { SCALE, START_16, START_32 } from './products';

/** Adding 1.5 * 2^23 rounds a float32 to an integer, which is then in the low bits. */
const ROUNDER: f32 = 12582912;
/** Largest Euclidean length of the 64 activations in a 16-bit sum. Rounding adds at most 4. */
const LONGEST: f32 = 200;

@inline
function sumOf(v: v128): f32 {
  return f32x4.extract_lane(v, 0) + f32x4.extract_lane(v, 1) + (f32x4.extract_lane(v, 2) + f32x4.extract_lane(v, 3));
}

/** Return the lanes 1, 0, 3, 2. */
@inline
function swapped(v: v128): v128 {
  return v128.shuffle<f32>(v, v, 1, 0, 3, 2);
}

@inline
function largestOf(v: v128): f32 {
  const pairs = f32x4.pmax(v, swapped(v));
  return f32x4.extract_lane(f32x4.pmax(pairs, v128.shuffle<f32>(pairs, pairs, 2, 3, 0, 1)), 0);
}

/** Return a square root. V8 compiles the scalar one without AVX, which stalls the processor after 256-bit vectors. */
@inline
function rootOf(value: f32): f32 {
  return f32x4.extract_lane(f32x4.sqrt(f32x4.splat(value)), 0);
}

@inline
function storePair(to: usize, first: v128, second: v128): void {
  v128.store(to, first);
  v128.store(to, second, 16);
}

/** Copy rows. With a `fromStride` of 0, each gets the same values. */
export function copyRows(from: usize, fromStride: usize, count: i32, width: usize, to: usize, stride: usize): void {
  for (let row = 0; row < count; row++, from += fromStride, to += stride) {
    for (let at: usize = 0; at < width; at += 32) storePair(to + at, v128.load(from + at), v128.load(from + at, 16));
  }
}

/** Add one row to each of `count` others. */
export function addRows(from: usize, count: i32, width: usize, to: usize, stride: usize): void {
  for (let row = 0; row < count; row++, to += stride) {
    for (let at: usize = 0; at < width; at += 32) {
      const first = f32x4.add(v128.load(to + at), v128.load(from + at));
      storePair(to + at, first, f32x4.add(v128.load(to + at, 16), v128.load(from + at, 16)));
    }
  }
}

/** Copy rows that follow one another, each multiplied by its factor. */
export function scaleRows(from: usize, factors: usize, count: i32, width: usize, to: usize, stride: usize): void {
  for (let row = 0; row < count; row++, factors += 4, to += stride) {
    const factor = v128.load32_splat(factors);
    for (let at: usize = 0; at < width; at += 32, from += 32) {
      storePair(to + at, f32x4.mul(v128.load(from), factor), f32x4.mul(v128.load(from, 16), factor));
    }
  }
}

/** Make rows the columns of panels. This reads whole tiles of four rows. */
export function transposeToPanels(from: usize, stride: usize, count: u32, width: usize, panels: usize): void {
  for (let row: u32 = 0; row < count; row += 4, from += stride * 4) {
    let to = panels + width * (row & ~15) + (row & 15) * 4;
    for (let at = from; at < from + width; at += 16, to += 256) {
      const a = v128.load(at), b = v128.load(at + stride), c = v128.load(at + stride * 2), d = v128.load(at + stride * 3);
      const ab01 = v128.shuffle<f32>(a, b, 0, 4, 1, 5), ab23 = v128.shuffle<f32>(a, b, 2, 6, 3, 7);
      const cd01 = v128.shuffle<f32>(c, d, 0, 4, 1, 5), cd23 = v128.shuffle<f32>(c, d, 2, 6, 3, 7);
      v128.store(to, v128.shuffle<f64>(ab01, cd01, 0, 2));
      v128.store(to, v128.shuffle<f64>(ab01, cd01, 1, 3), 64);
      v128.store(to, v128.shuffle<f64>(ab23, cd23, 0, 2), 128);
      v128.store(to, v128.shuffle<f64>(ab23, cd23, 1, 3), 192);
    }
  }
}

/** Write the layer norm of one row. The offsets follow the `gains`. */
export function normalize(from: usize, width: usize, gains: usize, epsilon: f32, to: usize): void {
  const count = f32(width / 4), offsets = gains + width;
  let left = f32x4.splat(0), right = left;
  for (let at = from; at < from + width; at += 32) {
    left = f32x4.add(left, v128.load(at));
    right = f32x4.add(right, v128.load(at, 16));
  }
  const mean = f32x4.splat(sumOf(f32x4.add(left, right)) / count);
  left = right = f32x4.splat(0);
  for (let at = from; at < from + width; at += 32) {
    const first = f32x4.sub(v128.load(at), mean), second = f32x4.sub(v128.load(at, 16), mean);
    left = f32x4.relaxed_madd(first, first, left);
    right = f32x4.relaxed_madd(second, second, right);
  }
  const factor = f32x4.splat(1 / rootOf(sumOf(f32x4.add(left, right)) / count + epsilon));
  for (let at: usize = 0; at < width; at += 16) {
    const standard = f32x4.mul(f32x4.sub(v128.load(from + at), mean), factor);
    v128.store(to + at, f32x4.relaxed_madd(standard, v128.load(gains + at), v128.load(offsets + at)));
  }
}

/** Return eight values times a factor as 16-bit integers. */
@inline
function rounded(from: usize, factor: v128): v128 {
  const rounder = f32x4.splat(ROUNDER);
  const first = i32x4.sub(f32x4.relaxed_madd(v128.load(from), factor, rounder), rounder);
  return i16x8.narrow_i32x4_s(first, i32x4.sub(f32x4.relaxed_madd(v128.load(from, 16), factor, rounder), rounder));
}

/** Convert blocks of 128 values that follow one another into the form that `products.ts` describes. */
export function quantize(from: usize, blocks: i32, to: usize, stride: usize): void {
  for (let block = 0; block < blocks; block++, to += stride) {
    // 1. Choose a scale at which each value fits into 8 bits, and each of the two sums into 16.
    let largest = f32x4.splat(1e-18), left = f32x4.splat(0), right = left;
    for (let at = from; at < from + 512; at += 32) {
      const first = v128.load(at), second = v128.load(at, 16);
      largest = f32x4.pmax(largest, f32x4.pmax(f32x4.abs(first), f32x4.abs(second)));
      left = f32x4.relaxed_madd(first, first, left);
      right = f32x4.relaxed_madd(second, second, right);
    }
    const squares = f32x4.add(left, right);
    const length = rootOf(largestOf(f32x4.add(squares, swapped(squares))));
    const scale = max<f32>(largestOf(largest) / 127, length / LONGEST), factor = f32x4.splat(1 / scale);
    // 2. Round the values, and add them up.
    let sums = i16x8.splat(0);
    for (let at = to; at < to + SCALE; at += 16, from += 64) {
      const first = rounded(from, factor), second = rounded(from + 32, factor);
      sums = i16x8.add(sums, i16x8.add(first, second));
      v128.store(at, i8x16.narrow_i16x8_s(first, second));
    }
    // 3. Store the starts of the sums, which cancel the 64 that was added to each weight.
    const starts = i32x4.dot_i16x8_s(sums, i16x8.splat(-64));
    const ofFirstTwo = i32x4.extract_lane(starts, 0) + i32x4.extract_lane(starts, 2);
    const ofOtherTwo = i32x4.extract_lane(starts, 1) + i32x4.extract_lane(starts, 3);
    store<f32>(to, scale, SCALE);
    store<i16>(to, ofFirstTwo, START_16);
    store<i16>(to, ofOtherTwo, START_16 + 2);
    store<i32>(to, ofFirstTwo + ofOtherTwo, START_32);
  }
}

/** Return `value * x + next`, a step of Horner's method. */
@inline
function horner(value: v128, x: v128, next: f32): v128 {
  return f32x4.relaxed_madd(value, x, f32x4.splat(next));
}

/** Return x times the normal distribution function, which an odd polynomial approximates from -4 to 4. */
@inline
function geluOf(value: v128): v128 {
  const x = f32x4.pmax(value, f32x4.splat(-4)), limited = f32x4.pmin(x, f32x4.splat(4));
  const square = f32x4.mul(limited, limited);
  let sum = horner(f32x4.splat(-1.133775265e-9), square, 9.407955329e-8);
  sum = horner(horner(horner(sum, square, -3.410428715e-6), square, 7.174830459e-5), square, -9.850869509e-4);
  sum = horner(horner(horner(sum, square, 9.427019516e-3), square, -6.575304544e-2), square, 3.985963988e-1);
  return f32x4.mul(x, horner(sum, limited, 0.5));
}

/** Apply GELU in place. */
export function gelu(values: usize, bytes: usize): void {
  for (let at = values; at < values + bytes; at += 32) storePair(at, geluOf(v128.load(at)), geluOf(v128.load(at, 16)));
}

/** Return 2^x for x <= 0, but at least 2^-60. Smaller results could make products subnormal, and those are slow. */
@inline
function powerOfTwo(value: v128): v128 {
  const x = f32x4.pmax(value, f32x4.splat(-60)), whole = f32x4.add(x, f32x4.splat(ROUNDER));
  const rest = f32x4.sub(x, f32x4.sub(whole, f32x4.splat(ROUNDER)));
  const sum = horner(horner(f32x4.splat(0.00967077), rest, 0.05587554), rest, 0.2402221);
  return i32x4.add(horner(horner(sum, rest, 0.69312726), rest, 1), i32x4.shl(whole, 23));
}

/**
 * Compute the softmax of `scale` times the first `used` values of each row, except for the division. Write the inverse
 * of each row's sum into `factors`.
 */
export function exponentials(rows: usize, count: i32, width: usize, used: u32, scale: f32, factors: usize): void {
  const factor = f32x4.splat(scale * Mathf.LOG2E);
  for (let row = 0; row < count; row++, rows += width, factors += 4) {
    // Pad the row to a multiple of eight values.
    const end = rows + ((used + 7) & ~7) * 4;
    for (let at = rows + used * 4; at < end; at += 4) store<f32>(at, -Infinity);
    // Subtracting the largest value keeps the powers from overflowing.
    let top = v128.load(rows), sums = f32x4.splat(0);
    for (let at = rows; at < end; at += 32) top = f32x4.pmax(top, f32x4.pmax(v128.load(at), v128.load(at, 16)));
    top = f32x4.splat(largestOf(top));
    for (let at = rows; at < end; at += 32) {
      const first = powerOfTwo(f32x4.mul(f32x4.sub(v128.load(at), top), factor));
      storePair(at, first, powerOfTwo(f32x4.mul(f32x4.sub(v128.load(at, 16), top), factor)));
    }
    for (let at = rows; at < end; at += 32) sums = f32x4.add(sums, f32x4.add(v128.load(at), v128.load(at, 16)));
    store<f32>(factors, 1 / sumOf(sums));
  }
}
