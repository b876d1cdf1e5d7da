/** Turns an image file into what a site needs of it: the encoder's pixels, an id, a sketch and a thumbnail. */
import { sha256Hex } from '../../objects/digest';
import { cropMargin, resizedSides, type Target } from '../../training/image_files';
import { drawShrunk } from '../../training/shrink';
import { type Canvas, decode, newCanvas } from './decode';
import type { ChosenFile } from './files';
import { MAX_PIXELS } from './limits';
import { BILINEAR, filterOf, inGrey, type Raster, resized } from './resample';
import { UnreadableError } from './unreadable';

/** As in fedbus/labels/photos.py and fedbus/sites/photos/sketches.py. */
const ID_DIGITS = 16;
const SKETCH_SIDE = 32;
/** The longest side. The page cannot open the file again later, so the thumbnail also serves as the enlarged photo. */
const THUMBNAIL_SIDE = 512;
const THUMBNAIL = { type: 'image/jpeg', quality: 0.8 };
/** A photo is reduced early to at least this multiple of the model's side. The last step then hides how it was done. */
const MARGIN = 3;

export interface Prepared {
  /** The start of the pixels' digest, so it is equal for copies, also if their metadata differ. */
  readonly id: string;
  /** [height, width, channels] */
  readonly pixels: Uint8Array<ArrayBuffer>;
  readonly sketch: Uint8Array<ArrayBuffer>;
  /** A JPEG file. */
  readonly thumbnail: Uint8Array<ArrayBuffer>;
}

export const leastSideFor = ({ width, height }: Target): number => MARGIN * Math.max(width, height);

/** Throws UnreadableError. */
export async function prepare(file: ChosenFile, bytes: Uint8Array, input: Target): Promise<Prepared> {
  const canvas = await decode(file, bytes, leastSideFor(input));
  try {
    const { data, width, height } = canvas.getImageData(0, 0, canvas.canvas.width, canvas.canvas.height);
    const image = forModel({ data, width, height, channels: 3, step: 4 }, input);
    const pixels = new Uint8Array(image.data.buffer);
    const sketch = new Uint8Array(resized(inGrey(image), SKETCH_SIDE, SKETCH_SIDE, BILINEAR).data.buffer);
    const id = (await sha256Hex(pixels)).slice(0, ID_DIGITS);
    return { id, pixels, sketch, thumbnail: await thumbnailOf(canvas) };
  } finally {
    // Phones limit the memory of all canvases together.
    canvas.canvas.width = 0;
  }
}

/** Convert, resize and crop an image, as `_resized` in data/images/decoding.py does. */
export function forModel(photo: Raster, input: Target): Raster {
  const [height, width] = resizedSides(photo, input);
  if (width * height > MAX_PIXELS) throw new UnreadableError('large');
  const image = resized(input.channels === 1 ? inGrey(photo) : photo, width, height, filterOf(input.resizing)!);
  return width === input.width && height === input.height ? image : centreOf(image, input);
}

/** Crop an image. Where it is too small, the result is black. */
function centreOf(image: Raster, { width, height, channels, resizing }: Target): Raster {
  const left = cropMargin(image.width, width, resizing);
  const top = cropMargin(image.height, height, resizing);
  const firstColumn = Math.max(0, left);
  const rowBytes = Math.min(width, image.width) * channels;
  const data = new Uint8Array(width * height * channels);
  for (let row = Math.max(0, top); row < Math.min(image.height, top + height); row++) {
    const start = (row * image.width + firstColumn) * channels;
    data.set(image.data.subarray(start, start + rowBytes), ((row - top) * width + firstColumn - left) * channels);
  }
  return { data, width, height, channels, step: channels };
}

async function thumbnailOf({ canvas: photo }: Canvas): Promise<Uint8Array<ArrayBuffer>> {
  const scale = Math.min(1, THUMBNAIL_SIDE / Math.max(photo.width, photo.height));
  const small = newCanvas(Math.ceil(photo.width * scale), Math.ceil(photo.height * scale));
  const { width, height } = small.canvas;
  drawShrunk(small, photo.transferToImageBitmap(), [0, 0, width, height]);
  const jpeg = await small.canvas.convertToBlob(THUMBNAIL);
  small.canvas.width = 0;
  return new Uint8Array(await jpeg.arrayBuffer());
}
