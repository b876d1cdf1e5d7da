/** Shrinks the photos of a camera, so that a page can keep many of them. */

/** Height and width of a shrunken photo, in pixels. The model takes no more. */
const SIDE = 256;

/** Return the central square of a photo or of a camera's frame as a JPEG, or null if the browser cannot read it. */
export async function shrunk(photo: ImageBitmapSource): Promise<Blob | null> {
  const bitmap = await createImageBitmap(photo).catch(() => null);
  if (bitmap === null) return null;
  const canvas = Object.assign(document.createElement('canvas'), { width: SIDE, height: SIDE });
  const context = canvas.getContext('2d')!;
  const side = Math.min(bitmap.width, bitmap.height);
  context.imageSmoothingQuality = 'high';
  // Transparent areas become white.
  context.fillStyle = '#fff';
  context.fillRect(0, 0, SIDE, SIDE);
  context.drawImage(bitmap, (bitmap.width - side) / 2, (bitmap.height - side) / 2, side, side, 0, 0, SIDE, SIDE);
  bitmap.close();
  return new Promise((resolve) => canvas.toBlob(resolve, 'image/jpeg', 0.9));
}
