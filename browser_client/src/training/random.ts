/**
 * Derives random bits from a seed and a counter, for augmentation and shuffling. Python clients compute the same bits,
 * so a task has the same batches everywhere. They are not fit for cryptography.
 */

/** 2**32 divided by the golden ratio. It spreads consecutive counters evenly over all 32-bit numbers. */
const GOLDEN = 0x9e3779b9;

/** Hash 32 bits with the finaliser lowbias32. The result is unsigned. */
export function mix(x: number): number {
  x = Math.imul(x ^ (x >>> 16), 0x7feb352d);
  x = Math.imul(x ^ (x >>> 15), 0x846ca68b);
  return (x ^ (x >>> 16)) >>> 0;
}

/** Return 32 random bits as an unsigned number. `key` is a seed after `mix`. Different counters give different bits. */
export function randomBits(key: number, counter: number): number {
  return mix((key + Math.imul(counter, GOLDEN)) | 0);
}
