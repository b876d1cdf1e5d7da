/**
 * Resizes images with the arithmetic of Pillow's `Image.resize`, so that equal pixels give the bytes that a Python site
 * gets. A canvas has other filters, which also differ between browsers.
 */
import type { Resizing } from '../../schemas/generated/manifest';

/** Pixels row by row. Each has `step` bytes, of which the first `channels` count. */
export interface Raster {
  readonly data: Uint8Array<ArrayBuffer> | Uint8ClampedArray<ArrayBuffer>;
  readonly width: number;
  readonly height: number;
  readonly channels: number;
  readonly step: number;
}

export interface Filter {
  /** The distance in pixels beyond which the weights are 0. */
  readonly support: number;
  weight(distance: number): number;
}

export const BILINEAR: Filter = { support: 1, weight: (x) => Math.max(0, 1 - x) };
const BICUBIC: Filter = {
  support: 2,
  weight: (x) => (x < 1 ? (1.5 * x - 2.5) * x * x + 1 : x < 2 ? (((x - 5) * x + 8) * x - 4) * -0.5 : 0),
};
/** The filters that SigLIP models use, by Pillow's numbers. */
const FILTERS: Readonly<Record<number, Filter>> = { 2: BILINEAR, 3: BICUBIC };

export const filterOf = ({ resample }: Resizing): Filter | undefined => FILTERS[resample];

/** Weights are integers with this many bits after the point. */
const PRECISION = 22;
const HALF = 2 ** (PRECISION - 1);

/** The weights of the old pixels from `first` on, which make one new pixel. */
interface Taps {
  readonly first: number;
  readonly weights: Int32Array;
}

function tapsOf(from: number, to: number, filter: Filter): Taps[] {
  const scale = from / to;
  // A filter grows with the reduction, so that no pixel is skipped.
  const stretch = Math.max(1, scale);
  return Array.from({ length: to }, (_, index) => {
    const centre = (index + 0.5) * scale;
    const first = Math.max(0, Math.trunc(centre - filter.support * stretch + 0.5));
    const end = Math.min(from, Math.trunc(centre + filter.support * stretch + 0.5));
    const weights = new Float64Array(end - first);
    let sum = 0;
    for (let tap = 0; tap < weights.length; tap++) {
      sum += weights[tap] = filter.weight(Math.abs(first + tap - centre + 0.5) / stretch);
    }
    const rounded = weights.map((weight) => (weight / sum) * 2 ** PRECISION + Math.sign(weight) / 2);
    return { first, weights: new Int32Array(rounded) };
  });
}

/** Resize each row, and write it as a column. Doing this twice resizes both sides, and turns the image back. */
function rowsToColumns({ data, width, height, channels, step }: Raster, length: number, filter: Filter): Raster {
  const taps = tapsOf(width, length, filter);
  const out = new Uint8ClampedArray(length * height * channels);
  // One loop for all three colours is twice as fast. In a grey image, they are the same byte.
  const next = channels === 1 ? 0 : 1;
  for (let row = 0; row < height; row++) {
    for (let index = 0; index < length; index++) {
      const { first, weights } = taps[index]!;
      let red = HALF;
      let green = HALF;
      let blue = HALF;
      for (let tap = 0, at = (row * width + first) * step; tap < weights.length; tap++, at += step) {
        const weight = weights[tap]!;
        red = (red + Math.imul(data[at]!, weight)) | 0;
        green = (green + Math.imul(data[at + next]!, weight)) | 0;
        blue = (blue + Math.imul(data[at + 2 * next]!, weight)) | 0;
      }
      const to = (index * height + row) * channels;
      out[to] = red >> PRECISION;
      out[to + next] = green >> PRECISION;
      out[to + 2 * next] = blue >> PRECISION;
    }
  }
  return { data: out, width: height, height: length, channels, step: channels };
}

/** Return an image of this size, without unused bytes. */
export const resized = (image: Raster, width: number, height: number, filter: Filter): Raster =>
  rowsToColumns(rowsToColumns(image, width, filter), height, filter);

/** Return an image in grey, as Pillow's `convert("L")` does. */
export function inGrey(image: Raster): Raster {
  const { data, width, height, channels, step } = image;
  if (channels === 1) return image;
  const grey = new Uint8Array(width * height);
  for (let pixel = 0, at = 0; pixel < grey.length; pixel++, at += step) {
    grey[pixel] = (19_595 * data[at]! + 38_470 * data[at + 1]! + 7_471 * data[at + 2]! + 2 ** 15) >> 16;
  }
  return { data: grey, width, height, channels: 1, step: 1 };
}
