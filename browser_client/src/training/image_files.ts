/** Convert image files into the images that a model takes, as data/images/decoding.py does. */
import { CheckError } from '../schemas/checks';
import type { ImageSpec, Manifest, Resizing } from '../schemas/generated/manifest';
import { resizingOf, sidesOf } from './manifest';
import { roundToEven } from './rounding';
import type { Images } from './shards';
import { drawShrunk } from './shrink';

const MID_GREY = 127;

/** The images that a model takes, and how they are made from larger ones. */
export interface Target {
  readonly height: number;
  readonly width: number;
  readonly channels: number;
  readonly resizing: Resizing;
}

export function targetOf(manifest: Manifest, { image_size, channels }: ImageSpec): Target {
  const [height, width] = sidesOf(image_size);
  return { height, width, channels, resizing: resizingOf(manifest) };
}

/**
 * Convert images as `fedbus data prepare` does, because a model is less accurate on images that were resized in another
 * way. Throws CheckError for an unreadable one.
 *
 * `invertsLightImages` is for models that expect a dark background, and applies to images with a light edge.
 * `beforeDrawing` is awaited before each image that has to be drawn, and can throw to end the conversion.
 */
export async function toImages(
  files: readonly ImageBitmapSource[],
  target: Target,
  invertsLightImages: boolean,
  beforeDrawing?: () => Promise<void>,
): Promise<Images> {
  const { height, width, channels } = target;
  const size = height * width * channels;
  const data = new Uint8Array(files.length * size);
  const context = new OffscreenCanvas(width, height).getContext('2d', { willReadFrequently: true })!;
  for (const [index, file] of files.entries()) {
    let drawn: ImageData;
    if (needsNoDrawing(file, target)) {
      drawn = file;
    } else {
      await beforeDrawing?.();
      drawn = draw(await decode(file, index), target, context);
    }
    const image = data.subarray(index * size, (index + 1) * size);
    copyChannels(drawn.data, image, target);
    if (invertsLightImages && meanOfEdge(image, target) > MID_GREY) invert(image);
  }
  return { count: files.length, height, width, channels, data };
}

/** Copy RGBA pixels into an image with the model's channels. */
function copyChannels(pixels: ImageData['data'], image: Uint8Array, { height, width, channels }: Target): void {
  for (let pixel = 0; pixel < height * width; pixel++) {
    const red = pixels[4 * pixel]!;
    const green = pixels[4 * pixel + 1]!;
    const blue = pixels[4 * pixel + 2]!;
    const offset = pixel * channels;
    if (channels === 1) {
      // The weights of Pillow's conversion to greyscale (ITU-R 601-2).
      image[offset] = Math.round((299 * red + 587 * green + 114 * blue) / 1000);
    } else {
      image[offset] = red;
      image[offset + 1] = green;
      image[offset + 2] = blue;
    }
  }
}

function invert(image: Uint8Array): void {
  for (let offset = 0; offset < image.length; offset++) image[offset] = 255 - image[offset]!;
}

/** Return whether an image already has the model's size and no transparency. Drawing takes most of the time. */
function needsNoDrawing(image: ImageBitmapSource, target: Target): image is ImageData {
  if (!(image instanceof ImageData) || image.height !== target.height || image.width !== target.width) return false;
  // Even an image of the right size may have to be enlarged and cropped.
  const [resizedHeight, resizedWidth] = resizedSides(image, target);
  if (resizedHeight !== image.height || resizedWidth !== image.width) return false;
  // Every fourth value is an opacity.
  return image.data.every((value, offset) => offset % 4 < 3 || value === 255);
}

function decode(image: ImageBitmapSource, index: number): Promise<ImageBitmap> {
  return createImageBitmap(image).catch(() => {
    const name = image instanceof File ? ` (${image.name})` : '';
    throw new CheckError(`this browser cannot read example ${index}${name} as an image`);
  });
}

/** Resize and crop a bitmap, and close it. */
function draw(bitmap: ImageBitmap, target: Target, context: OffscreenCanvasRenderingContext2D): ImageData {
  const { height, width } = target;
  const [resizedHeight, resizedWidth] = resizedSides(bitmap, target);
  // Centre the resized image on the canvas, which crops whatever lies outside.
  const left = -cropMargin(resizedWidth, width, target.resizing);
  const top = -cropMargin(resizedHeight, height, target.resizing);
  const area = [left, top, resizedWidth, resizedHeight] as const;
  // Cropping adds black if the resized image is smaller than the model's.
  context.fillStyle = '#000';
  context.fillRect(0, 0, width, height);
  // Transparent areas become white.
  context.fillStyle = '#fff';
  context.fillRect(...area);
  drawShrunk(context, bitmap, area);
  return context.getImageData(0, 0, width, height);
}

/**
 * Return the height and width to which an image is resized before its centre is cropped to the target's size. With
 * `shortest_edge`, the image keeps its aspect ratio. Otherwise it is stretched to the size `whole`, or to the target's.
 */
export function resizedSides(
  image: { readonly height: number; readonly width: number },
  { height, width, resizing: { shortest_edge: shortestEdge, whole, rounded } }: Target,
): readonly [height: number, width: number] {
  if (shortestEdge === null) return whole ?? [height, width];
  const short = Math.min(image.height, image.width);
  const round = rounded === 'edge' ? roundToEven : Math.floor;
  return [round((shortestEdge * image.height) / short), round((shortestEdge * image.width) / short)];
}

/** Return the pixels that a crop removes at the top or left. Libraries round differently, and models notice that. */
export function cropMargin(resized: number, cropped: number, { rounded }: Resizing): number {
  const round = rounded === 'crop' ? roundToEven : Math.floor;
  return round((resized - cropped) / 2);
}

/** Return the mean value of the outermost pixels, which usually show the background. */
function meanOfEdge(image: Uint8Array, { height, width, channels }: Target): number {
  const edge = image.filter((_, index) => {
    const row = Math.floor(index / channels / width);
    const column = Math.floor(index / channels) % width;
    return row === 0 || column === 0 || row === height - 1 || column === width - 1;
  });
  return edge.reduce((sum, value) => sum + value, 0) / edge.length;
}
