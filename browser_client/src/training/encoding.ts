/**
 * Encodes updates as bytes, which are identical to those of agents/core/learning/encodings.py.
 *
 * An update is usually the change of the trained parameters, as `float32`, `float16`, `int8` or sparse `topk`. If the
 * model is solved from sums over the examples, the update contains those `sums` as fixed-point int64. `masked` updates
 * get their masks in privacy/. All formats are little-endian and have no header.
 */
import { bytesOf } from '../schemas/bytes';
import { roundToEven } from './rounding';

/** Number of values that share one scale in the int8 encoding. */
const BLOCK = 1024;
/** Largest finite float16 number. */
const HALF_MAX = 65_504;
/** The bits of a float32 that have its magnitude. */
const WITHOUT_SIGN = 0x7fffffff;
const INFINITY_BITS = 0x7f800000;
/** The integer that stands for 1 in the encoding `sums`. */
const SUM_SCALE = 2 ** 32;
/** Sums below this magnitude fit into 64 bits. */
const SUM_LIMIT = 2 ** 31;
/** `topk:FRACTION`, or `topk:FRACTION/ROW` to rank whole rows of this many values. */
const TOP_K = /^topk:((?:0|1)(?:\.[0-9]{1,9})?)(?:\/([1-9][0-9]{0,4}))?$/;

/** The client does not know the encoding that the task requests, or the update cannot be encoded. */
export class EncodingError extends Error {
  override readonly name = 'EncodingError';
}

/** Encode an update. Throws EncodingError for an unknown encoding and for values that it cannot represent. */
export function encodeUpdate(delta: Float32Array<ArrayBuffer>, encoding: string): Uint8Array<ArrayBuffer> {
  const topK = TOP_K.exec(encoding);
  if (topK !== null) {
    const fraction = Number(topK[1]);
    const row = Number(topK[2] ?? 1);
    if (fraction > 0 && fraction <= 1) return encodeTopK(delta, fraction, row);
  }
  checkFinite(delta);
  if (encoding === 'float32') return new Uint8Array(delta.buffer, delta.byteOffset, delta.byteLength);
  if (encoding === 'float16') return new Uint8Array(Uint16Array.from(delta, halfBits).buffer);
  if (encoding === 'int8') return encodeInt8(delta);
  throw new EncodingError(`unknown encoding ${JSON.stringify(encoding)} for updates`);
}

function checkFinite(values: Float32Array): void {
  if (isAllFinite(values)) return;
  throw new EncodingError('training diverged: the update has NaN or infinite values. Lower the learning rate');
}

const canEncodeSums = (sums: Float64Array): boolean => sums.every((sum) => Math.abs(sum) < SUM_LIMIT);

/** Encode sums as 64-bit integers. Throws EncodingError if one is too large or not a number. */
export function encodeSums(sums: Float64Array): Uint8Array<ArrayBuffer> {
  if (!canEncodeSums(sums)) {
    throw new EncodingError("the model's features are too large or not finite. Use another model");
  }
  const integers = BigInt64Array.from(sums, (sum) => BigInt(roundToEven(sum * SUM_SCALE)));
  return new Uint8Array(integers.buffer);
}

/** Encode sums for a masked upload, with a report of zeros. */
export function encodeSumsForMasks(sums: Float64Array): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(encodedSize('masked', sums.length));
  // Sums that are too large or not finite are sent as zeros. A failed task would be public, so an operator could find
  // out who has certain examples by choosing a model that overflows only on those.
  if (canEncodeSums(sums)) bytes.set(encodeSums(sums));
  return bytes;
}

/** Return the size in bytes of an update with `count` values. It is NaN for an unknown encoding. */
export function encodedSize(encoding: string, count: number): number {
  if (encoding === 'float32') return 4 * count;
  if (encoding === 'float16') return 2 * count;
  if (encoding === 'int8') return 4 * Math.ceil(count / BLOCK) + count;
  if (encoding === 'sums') return 8 * count;
  // A masked update has 64 bits for each value and for three statistics: whether it was within the clip norm, its
  // accuracy and its loss.
  if (encoding === 'masked') return 8 * (count + 3);
  // `topk` has a uint32 index and a float32 for each kept value.
  return 8 * keptOf(count, parseFloat(encoding.replace('topk:', '')));
}

/** Return how many values `topk` keeps. Without the subtraction, a rounding error could keep one value more. */
const keptOf = (count: number, fraction: number): number =>
  Math.min(count, Math.max(1, Math.ceil(fraction * count - 1e-9)));

/**
 * Append the user's new state, such as a control variate, to an encoded update, if the run keeps one. Throws
 * EncodingError if it is not finite.
 */
export function withState(
  update: Uint8Array<ArrayBuffer>,
  state: Float32Array<ArrayBuffer> | null,
): Uint8Array<ArrayBuffer> {
  if (state === null) return update;
  if (!isAllFinite(state)) {
    throw new EncodingError("training diverged: the user's state has NaN or infinite values. Lower the learning rate");
  }
  return bytesOf([update, state]);
}

/** Return the bits of a float16, rounded to nearest, ties to even. */
function halfBits(value: number): number {
  const sign = value < 0 || Object.is(value, -0) ? 0x8000 : 0;
  const magnitude = Math.abs(value);
  // Subnormal float16 numbers are multiples of 2**-24. All others have 11 significant bits.
  const exponent = magnitude < 2 ** -14 ? -14 : Math.floor(Math.log2(magnitude));
  const rounded = roundToEven(magnitude / 2 ** (exponent - 10)) * 2 ** (exponent - 10);
  if (rounded > HALF_MAX) throw new EncodingError(`a value is beyond ±${HALF_MAX}, the range of float16`);
  if (rounded < 2 ** -14) return sign | (rounded / 2 ** -24);
  // Rounding may have reached the next power of two, so the exponent is computed again.
  const stored = Math.floor(Math.log2(rounded));
  // The exponent has the bias 15, and the leading 1 of the 11 bits is not stored.
  const fraction = rounded / 2 ** (stored - 10) - 1024;
  return sign | ((stored + 15) << 10) | fraction;
}

/** Return a float32 scale for each block of values, followed by all values as int8 multiples of their scale. */
function encodeInt8(delta: Float32Array): Uint8Array<ArrayBuffer> {
  const blocks = Math.ceil(delta.length / BLOCK);
  const scales = new Float32Array(blocks);
  const quantised = new Int8Array(delta.length);
  for (let block = 0; block < blocks; block++) {
    const end = Math.min(delta.length, (block + 1) * BLOCK);
    let largest = 0;
    for (let index = block * BLOCK; index < end; index++) largest = Math.max(largest, Math.abs(delta[index]!));
    scales[block] = largest / 127;
    const scale = scales[block]!;
    if (scale === 0) continue;
    for (let index = block * BLOCK; index < end; index++) {
      quantised[index] = Math.max(-127, Math.min(127, roundToEven(delta[index]! / scale)));
    }
  }
  return bytesOf([scales, quantised]);
}

/**
 * Keep a fraction of the values, the largest in magnitude. Return their uint32 indices, then their float32 values. Each
 * run of `rowLength` values is ranked by its largest one, so that rows are kept as a whole.
 */
function encodeTopK(delta: Float32Array, fraction: number, rowLength: number): Uint8Array<ArrayBuffer> {
  const indices = new Uint32Array(keptOf(delta.length, fraction));
  const values = new Float32Array(indices.length);
  const valueBits = new Int32Array(delta.buffer, delta.byteOffset, delta.length);
  const bits = rowLength > 1 ? largestInRows(valueBits, rowLength) : valueBits;
  let { least, ties } = thresholdOf(bits, indices.length, rowLength, delta.length);
  let kept = 0;
  for (let row = 0; row < bits.length; row++) {
    const magnitude = bits[row]! & WITHOUT_SIGN;
    if (magnitude < least) continue;
    const start = row * rowLength;
    let end = Math.min(delta.length, start + rowLength);
    // The bits of NaN and infinities are above those of all numbers, so no skipped row can have the only ones.
    if (magnitude >= INFINITY_BITS) checkFinite(delta);
    if (magnitude === least) {
      // Of the values at the threshold, the first ones are kept.
      end = Math.min(end, start + ties);
      ties -= end - start;
    }
    for (let index = start; index < end; index++) {
      indices[kept] = index;
      values[kept] = delta[index]!;
      kept += 1;
    }
  }
  return bytesOf([indices, values]);
}

/** Return the largest magnitude in each row. */
function largestInRows(bits: Int32Array, rowLength: number): Int32Array {
  const result = new Int32Array(Math.ceil(bits.length / rowLength));
  for (let row = 0; row < result.length; row++) {
    const end = Math.min(bits.length, (row + 1) * rowLength);
    let largest = 0;
    for (let index = row * rowLength; index < end; index++) largest = Math.max(largest, bits[index]! & WITHOUT_SIGN);
    result[row] = largest;
  }
  return result;
}

/**
 * Return the bits of the `least` of the `count` largest magnitudes, and as `ties` how often it is among them.
 * Each of `bits` stands for a row of `rowLength` values. There are `total` values, so the last row may be shorter.
 *
 * This is a radix selection, which needs no sorting. Magnitudes have the same order as their bits, so one histogram
 * finds the upper 16 bits of the threshold, and a second one the lower 16.
 */
function thresholdOf(
  bits: Int32Array,
  count: number,
  rowLength: number,
  total: number,
): { least: number; ties: number } {
  let least = 0;
  let ties = count;
  for (const shift of [16, 0]) {
    const counts = new Int32Array(2 ** 16);
    for (let index = 0; index < bits.length; index++) {
      const digits = (bits[index]! & WITHOUT_SIGN) >> shift;
      // In the first pass both sides are 0, so all values count. The second counts only those with the upper half
      // found.
      if (digits >> 16 === least) counts[digits & 0xffff]! += Math.min(rowLength, total - index * rowLength);
    }
    // Walk down from the largest digit. Meanwhile, `ties` is the number of values that remain to be chosen.
    let digit = 0xffff;
    while (counts[digit]! < ties) {
      ties -= counts[digit]!;
      digit -= 1;
    }
    least = (least << 16) | digit;
  }
  return { least, ties };
}

function isAllFinite(values: Float32Array): boolean {
  // `every` is slow, because it calls a function for each value.
  for (let index = 0; index < values.length; index++) {
    if (!Number.isFinite(values[index])) return false;
  }
  return true;
}
