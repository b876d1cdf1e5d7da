/** Makes the small copy of a visitor's example that their browser keeps, so that the page can show it again. */
import { drawShrunk } from '../../training/shrink';
import { typeOf } from './examples';
import type { Keepable, SentExample } from './messages';

/** The most pixels on the longer side of a picture that is shrunk. */
const KEPT_SIDE = 448;
/** An image file up to this size is kept unchanged. A text is cut to the same number of characters. */
const KEPT_BYTES = 30_000;

/** Return the start of a text, a vector or row as it is, or the bytes of an image file. The example must be valid. */
export async function smallCopy(example: SentExample): Promise<Keepable['content']['example']> {
  if (typeof example === 'string') return example.slice(0, KEPT_BYTES);
  if (typeOf(example) !== 'images') return example as ArrayLike<number>;
  if (example instanceof Blob && example.size <= KEPT_BYTES) return example.arrayBuffer();
  const bitmap = await createImageBitmap(example as ImageBitmapSource);
  const scale = Math.min(1, KEPT_SIDE / Math.max(bitmap.width, bitmap.height));
  const canvas = new OffscreenCanvas(Math.ceil(scale * bitmap.width), Math.ceil(scale * bitmap.height));
  const context = canvas.getContext('2d')!;
  // JPEG has no transparency, and would show it as black.
  context.fillStyle = '#fff';
  context.fillRect(0, 0, canvas.width, canvas.height);
  drawShrunk(context, bitmap, [0, 0, canvas.width, canvas.height]);
  const file = await canvas.convertToBlob({ type: 'image/jpeg', quality: 0.9 });
  return file.arrayBuffer();
}
