/**
 * Converts an update to fixed-point integers and adds pseudorandom masks, which are removed only from a round's sum.
 * The bytes are identical to those of agents/core/privacy/masks.py: little-endian 64-bit integers. Each is two 32-bit
 * words here, the low one first, because BigInt is slow.
 *
 * A report of three values follows the update: whether it needed no clipping, the accuracy, and the loss.
 */

export type Integers = Uint32Array<ArrayBuffer>;

/** The integer that stands for 1 in an update. */
const UPDATE_SCALE = 2 ** 32;
/** The report has a quarter of that scale, so that it adds little to the norm that the privacy noise has to cover. */
const REPORT_SCALE = 2 ** 30;
/**
 * Adding this number to a float64 rounds it to an integer, ties to even. The bits of the sum are then those of this
 * number plus the integer. Its own low word is 0.
 */
const ROUNDER = 1.5 * 2 ** 52;
const ROUNDER_HIGH_WORD = 0x4338_0000;
/** Words of a mask that are made at a time: 1 MiB. */
const PART = 2 ** 18;
const WORDS_PER_AES_BLOCK = 4;

/**
 * Clip an update of n values, and return it with its report as n + 3 integers. `accuracy` and `loss` are limited to the
 * range from 0 to 1.
 *
 * An update with a NaN or an infinity becomes zeros, and does not fail. The server would see a failure, so its operator
 * could detect certain examples by sending a model that diverges only on them.
 */
export function toIntegers(delta: Float32Array, clipNorm: number, accuracy: number, loss: number): Integers {
  let squares = 0;
  for (let index = 0; index < delta.length; index++) squares += delta[index]! * delta[index]!;
  const norm = Math.sqrt(squares);
  const values = new Float64Array(delta.length + 3);
  if (Number.isFinite(norm)) {
    // The factor is rounded down, so that rounding errors cannot leave the norm above the limit.
    const factor = norm <= clipNorm ? 1 : float32Below(clipNorm / norm);
    for (let index = 0; index < delta.length; index++) {
      values[index] = Math.fround(delta[index]! * factor) * UPDATE_SCALE;
    }
  }
  const unclipped = norm <= clipNorm ? 1 : 0;
  const reportedLoss = Number.isFinite(norm) ? loss : 1;
  // This also turns NaN into 0.
  const limited = (share: number): number => (share > 0 ? Math.min(share, 1) : 0);
  // Centred on 0, each value of the report is at most an eighth of the clip norm, on the scale of the update.
  const report = [unclipped, accuracy, reportedLoss].map((share) => (limited(share) - 0.5) * clipNorm * REPORT_SCALE);
  values.set(report, delta.length);
  // Convert each float64 into a 64-bit integer in place: add `ROUNDER`, and subtract its bits again.
  const words = new Uint32Array(values.buffer);
  for (let index = 0; index < values.length; index++) {
    values[index]! += ROUNDER;
    words[2 * index + 1]! -= ROUNDER_HIGH_WORD;
  }
  return words;
}

/** Round a positive number to float32, and return the next float32 towards 0. */
function float32Below(value: number): number {
  const rounded = Float32Array.of(value);
  if (rounded[0]! > 0) new Uint32Array(rounded.buffer)[0]! -= 1;
  return rounded[0]!;
}

/** Add the key stream of AES-256-CTR with the key `seed` to the integers, modulo 2**64. */
export async function addMask(words: Integers, seed: Uint8Array<ArrayBuffer>): Promise<void> {
  const key = await crypto.subtle.importKey('raw', seed, 'AES-CTR', false, ['encrypt']);
  const zeros = new Uint32Array(Math.min(PART, words.length));
  const counter = new DataView(new ArrayBuffer(16));
  for (let start = 0; start < words.length; start += PART) {
    const part = words.subarray(start, start + PART);
    counter.setBigUint64(8, BigInt(start / WORDS_PER_AES_BLOCK));
    const cipher = { name: 'AES-CTR', counter, length: 64 };
    const mask = new Uint32Array(await crypto.subtle.encrypt(cipher, key, zeros.subarray(0, part.length)));
    for (let index = 0; index < part.length; index += 2) {
      const low = part[index]! + mask[index]!;
      part[index] = low;
      const carry = low > 0xffff_ffff ? 1 : 0;
      part[index + 1]! += mask[index + 1]! + carry;
    }
  }
}
