/** Draws images at a smaller size, with nearly the same pixels in all browsers. */

type Context = CanvasRenderingContext2D | OffscreenCanvasRenderingContext2D;
type Area = readonly [left: number, top: number, width: number, height: number];

/** Longest side of an intermediate canvas. Safari on iOS refuses canvases of more than 4,096 × 4,096 pixels. */
const LONGEST_SIDE = 4096;

/**
 * Return the length of a side after the next step of shrinking. It is `wanted` times a power of two, so that all later
 * steps halve it exactly: from 1,000 to 100, the steps are 800, 400 and 200. A side never grows.
 */
function nextSide(side: number, wanted: number): number {
  const halvings = Math.ceil(Math.log2(Math.min(side, LONGEST_SIDE) / wanted));
  const laterHalvings = Math.max(0, halvings - 1);
  return Math.min(side, wanted * 2 ** laterHalvings);
}

/**
 * Draw an image into an area, whose width and height are whole numbers, and close the image.
 *
 * In one step, a browser may mix only four pixels into each new one and skip the others, so that the grain of a photo
 * remains. Firefox and WebKit do so even with `imageSmoothingQuality`. A step that at most halves the image skips none.
 */
export function drawShrunk(context: Context, bitmap: ImageBitmap, area: Area): void {
  const [, , width, height] = area;
  let image: ImageBitmap | OffscreenCanvas = bitmap;
  while (image.width > 2 * width || image.height > 2 * height) {
    const step: OffscreenCanvas = new OffscreenCanvas(nextSide(image.width, width), nextSide(image.height, height));
    step.getContext('2d', { willReadFrequently: true })!.drawImage(image, 0, 0, step.width, step.height);
    release(image);
    image = step;
  }
  context.drawImage(image, ...area);
  release(image);
}

/** Fill a square canvas with the centre of an image, and close the image. */
export function drawCentre(context: Context, bitmap: ImageBitmap): void {
  const side = context.canvas.width;
  const scale = side / Math.min(bitmap.width, bitmap.height);
  const width = Math.round(bitmap.width * scale);
  const height = Math.round(bitmap.height * scale);
  drawShrunk(context, bitmap, [(side - width) >> 1, (side - height) >> 1, width, height]);
}

/** Free the pixels at once, because phones limit the memory of all canvases together. */
function release(image: ImageBitmap | OffscreenCanvas): void {
  if ('close' in image) image.close();
  else image.width = 0;
}
