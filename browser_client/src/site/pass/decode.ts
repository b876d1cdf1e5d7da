/** Decodes a photo upright, on white, and no larger than it is needed. */
import { drawShrunk } from '../../training/shrink';
import { type ChosenFile, endingOf, RAW_ENDINGS } from './files';
import { type Format, formatOf, type Header, headerOf } from './header';
import { MAX_JPEG_PIXELS, MAX_PIXELS } from './limits';
import { type Cause, UnreadableError } from './unreadable';

/** A Python site ignores colour profiles too. */
const BITMAP = { colorSpaceConversion: 'none' } as const;
/** A JPEG decoder can leave out the fine detail, and so divide the sides by at most this. */
const MOST_JPEG_REDUCTION = 8;
/** Up to this many pixels, a photo is not reduced early, and gets exactly the pixels of a Python site. */
const EXACT_PIXELS = 2 ** 20;
/** The longest side of a canvas in Safari on iOS. */
const LONGEST_SIDE = 4096;
/** The endings of the formats that `formatOf` knows. Such a file without its signature is damaged. */
const KNOWN_ENDINGS = /^(avif|bmp|gif|hei[cf]|jfif|jpe?g?|png|tiff?|webp)$/;

export type Canvas = OffscreenCanvasRenderingContext2D;

export function newCanvas(width: number, height: number): Canvas {
  return new OffscreenCanvas(width, height).getContext('2d', { willReadFrequently: true })!;
}

/** Return the power of two by which a photo can be divided, so that its shorter side keeps `leastSide` pixels. */
export function reductionOf({ width, height }: Pick<Header, 'width' | 'height'>, leastSide: number): number {
  let factor = 1;
  const isLarge = (): boolean => width * height > EXACT_PIXELS && Math.min(width, height) >= 2 * factor * leastSide;
  while (isLarge() || Math.max(width, height) > factor * LONGEST_SIDE) factor *= 2;
  return factor;
}

/** Return a canvas with the photo. A large one is reduced, to at least `leastSide` pixels. Throws UnreadableError. */
export async function decode({ path, file }: ChosenFile, bytes: Uint8Array, leastSide: number): Promise<Canvas> {
  const format = formatOf(bytes);
  // Most RAW files are TIFF files, of which a browser could show the small preview.
  if (RAW_ENDINGS.has(endingOf(path)) && format !== 'jpeg') throw new UnreadableError('raw');
  if (format === null) throw new UnreadableError(KNOWN_ENDINGS.test(endingOf(path)) ? 'damaged' : 'format');
  const header = headerOf(bytes, format);
  if (header.isCutOff) throw new UnreadableError('damaged');
  const reduced = format === 'jpeg' ? await reducedJpeg(bytes, header, leastSide) : null;
  const bitmap = reduced ?? (await whole(file, format, header));
  const factor = reductionOf(bitmap, leastSide);
  const width = Math.ceil(bitmap.width / factor);
  const height = Math.ceil(bitmap.height / factor);
  const canvas = newCanvas(width, height);
  canvas.fillStyle = '#fff';
  canvas.fillRect(0, 0, width, height);
  drawShrunk(canvas, bitmap, [0, 0, width, height]);
  if (header.isDeepGrey && isDark(canvas)) throw new UnreadableError('deep');
  return canvas;
}

async function whole(file: Blob, format: Format, header: Header): Promise<ImageBitmap> {
  if (header.width * header.height > MAX_PIXELS) throw new UnreadableError('large');
  const causes: Partial<Record<Format, Cause>> = { heic: 'heic', tiff: 'tiff' };
  return createImageBitmap(file, BITMAP).catch(() => {
    throw new UnreadableError(causes[format] ?? 'damaged');
  });
}

/** Decode a large JPEG file at a fraction of its size, which is several times as fast. Return null if that fails. */
async function reducedJpeg(data: Uint8Array, header: Header, leastSide: number): Promise<ImageBitmap | null> {
  const factor = Math.min(MOST_JPEG_REDUCTION, reductionOf(header, leastSide));
  const limit = header.isProgressive ? MAX_PIXELS : MAX_JPEG_PIXELS;
  if (factor === 1 || header.width * header.height > limit || !('ImageDecoder' in globalThis)) return null;
  const desired = { desiredWidth: Math.ceil(header.width / factor), desiredHeight: Math.ceil(header.height / factor) };
  const decoder = new ImageDecoder({ data, type: 'image/jpeg', ...desired, ...BITMAP });
  try {
    const { image } = await decoder.decode();
    return await createImageBitmap(image, BITMAP).finally(() => image.close());
  } catch {
    return null;
  } finally {
    decoder.close();
  }
}

/**
 * Return whether no pixel has its highest bit set. A Python site then scales the values up, as for an X-ray with 12
 * bits, whereas a browser has dropped the lower bits.
 */
function isDark(canvas: Canvas): boolean {
  const { data } = canvas.getImageData(0, 0, canvas.canvas.width, canvas.canvas.height);
  return data.every((value, at) => at % 4 === 3 || value < 128);
}
