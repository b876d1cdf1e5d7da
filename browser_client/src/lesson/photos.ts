/** Shrinks the photos of a camera, so that a page can keep many of them. */
import { drawCentre } from '../training/shrink';

/** Height and width of a shrunken photo, in pixels. The model takes no more. */
const SIDE = 256;
const JPEG_QUALITY = 0.9;

/** Return the central square of a photo or of a camera's frame as a JPEG, or null if the browser cannot read it. */
export async function shrunk(photo: ImageBitmapSource): Promise<Blob | null> {
  const bitmap = await createImageBitmap(photo).catch(() => null);
  if (bitmap === null) return null;
  const canvas = Object.assign(document.createElement('canvas'), { width: SIDE, height: SIDE });
  const context = canvas.getContext('2d')!;
  // Transparent areas become white.
  context.fillStyle = '#fff';
  context.fillRect(0, 0, SIDE, SIDE);
  drawCentre(context, bitmap);
  return new Promise((resolve) => canvas.toBlob(resolve, 'image/jpeg', JPEG_QUALITY));
}
