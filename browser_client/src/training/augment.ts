/**
 * Augments images in integer arithmetic, so that the pixels are identical to those of agents/core/learning/augment.py.
 *
 * Each copy gets a random flip, shift, rotation and zoom, with bilinear interpolation, and then a random contrast and
 * brightness. The spec has the limits of these changes, and fixed-point tables of the possible rotations and zooms.
 *
 * Positions are integers in float64, which is exact far beyond 32 bits, so no table of rotations or zooms can overflow
 * them. `Math.floor(x / 2**k)` is the arithmetic shift `x >> k`. Adding half of the divisor first rounds to nearest.
 */
import type { AugmentationSpec } from '../schemas/generated/protocol';
import { mix, randomBits } from './random';
import { imageAt, type Images } from './shards';

/** Largest height or width in pixels, so that positions also fit the 32-bit integers of other implementations. */
const MAX_SIDE = 1024;
/** Largest number of copies of an image. The random counter has six bits for them. */
const MAX_COPIES = 63;
/** 1.0 as a fixed-point number with 16 fractional bits. */
const ONE = 65_536;
/** The random numbers of one copy. Their order is part of the algorithm. */
enum Slot {
  Flip,
  ShiftX,
  ShiftY,
  Rotation,
  Zoom,
  Brightness,
  Contrast,
}

/** Return a random integer from 0 to n - 1. The product has at most 44 bits, which float64 holds exactly. */
function randomBelow(key: number, image: number, copy: number, slot: Slot, n: number): number {
  // Each draw has its own counter, with room for 8 slots in a copy and 64 copies of an image.
  const counter = 1 + slot + 8 * (copy + 64 * image);
  return Math.floor((randomBits(key, counter) * n) / 2 ** 32);
}

/**
 * Return the training batch of image `index`: the original and `copies` augmented copies.
 *
 * Throws RangeError if a side is longer than MAX_SIDE or `copies` is not from 0 to MAX_COPIES.
 */
export function augment(images: Images, index: number, copies: number, seed: number, spec: AugmentationSpec): Images {
  const { height, width, channels } = images;
  if (Math.max(height, width) > MAX_SIDE || copies < 0 || copies > MAX_COPIES) {
    throw new RangeError(
      `augmentation takes sides up to ${MAX_SIDE} and up to ${MAX_COPIES} copies, not ${height}x${width} and ${copies}`,
    );
  }
  const original = imageAt(images, index);
  const data = new Uint8Array((1 + copies) * original.length);
  data.set(original);
  const key = mix(seed);
  for (let copy = 1; copy <= copies; copy++) {
    const draw = (slot: Slot, n: number): number => randomBelow(key, index, copy, slot, n);
    const sign = spec.flip ? 1 - 2 * draw(Slot.Flip, 2) : 1;
    const shiftX = draw(Slot.ShiftX, 2 * spec.shift + 1) - spec.shift;
    const shiftY = draw(Slot.ShiftY, 2 * spec.shift + 1) - spec.shift;
    const rotation = draw(Slot.Rotation, spec.cos.length);
    const zoom = spec.inverse_scale[draw(Slot.Zoom, spec.inverse_scale.length)]!;
    const offset = draw(Slot.Brightness, 2 * spec.brightness + 1) - spec.brightness;
    const gain = 256 + draw(Slot.Contrast, 2 * spec.contrast + 1) - spec.contrast;
    const a = Math.floor((spec.cos[rotation]! * zoom + ONE / 2) / ONE);
    const b = Math.floor((spec.sin[rotation]! * zoom + ONE / 2) / ONE);
    const out = data.subarray(copy * original.length, (copy + 1) * original.length);
    warp(original, out, { height, width, channels, a, b, sign, shiftX, shiftY });
    adjustTone(out, gain, offset);
  }
  return { count: 1 + copies, height, width, channels, data };
}

/**
 * The shape of an image, and where each of its pixels comes from. `a` and `b` are cosine and sine times the zoom, with
 * 16 fractional bits.
 */
interface Warp {
  readonly height: number;
  readonly width: number;
  readonly channels: number;
  readonly a: number;
  readonly b: number;
  /** -1 flips the image horizontally, and 1 does not. */
  readonly sign: number;
  readonly shiftX: number;
  readonly shiftY: number;
}

/** Rotate, zoom, flip and shift `source` into `out`, both [height, width, channels]. */
function warp(source: Uint8Array, out: Uint8Array, by: Warp): void {
  const { height, width, channels, a, b, sign } = by;
  // Positions are doubled, so that the centre of an image with an even side is an integer, too.
  const originX = (width - 1 - 2 * by.shiftX) * ONE;
  const originY = (height - 1 - 2 * by.shiftY) * ONE;
  let offset = 0;
  for (let row = 0; row < height; row++) {
    const dy = 2 * row - (height - 1);
    for (let column = 0; column < width; column++) {
      const dx = sign * (2 * column - (width - 1));
      const x = a * dx + b * dy + originX;
      const y = a * dy - b * dx + originY;
      // Interpolate between the four pixels around (x, y). `fx` and `fy` are the fractions of a pixel, in 256ths.
      // Being doubled, x and y have 17 fractional bits. Dividing by 512 drops the lower 9, and the mask keeps the other
      // 8.
      const x0 = Math.floor(x / (2 * ONE));
      const y0 = Math.floor(y / (2 * ONE));
      const fx = Math.floor(x / 512) & 255;
      const fy = Math.floor(y / 512) & 255;
      const left = clamp(x0, width - 1) * channels;
      const right = clamp(x0 + 1, width - 1) * channels;
      const top = clamp(y0, height - 1) * width * channels;
      const bottom = clamp(y0 + 1, height - 1) * width * channels;
      for (let channel = 0; channel < channels; channel++) {
        const upper = source[top + left + channel]! * (256 - fx) + source[top + right + channel]! * fx;
        const lower = source[bottom + left + channel]! * (256 - fx) + source[bottom + right + channel]! * fx;
        out[offset++] = (upper * (256 - fy) + lower * fy + ONE / 2) >> 16;
      }
    }
  }
}

/** Multiply the contrast around the mean by `gain` / 256, and add `offset` to the brightness, in place. */
function adjustTone(pixels: Uint8Array, gain: number, offset: number): void {
  let sum = 0;
  // An iterator would take several times as long.
  for (let index = 0; index < pixels.length; index++) sum += pixels[index]!;
  const mean = Math.floor(sum / pixels.length);
  const toned = new Uint8Array(256);
  for (let value = 0; value < toned.length; value++) {
    toned[value] = clamp(mean + (((value - mean) * gain + 128) >> 8) + offset, 255);
  }
  for (let index = 0; index < pixels.length; index++) pixels[index] = toned[pixels[index]!]!;
}

function clamp(value: number, maximum: number): number {
  if (value < 0) return 0;
  return value > maximum ? maximum : value;
}
