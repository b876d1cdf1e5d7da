/** Says why a photo cannot be used, and what the owner can do about it. */
import { byteSize } from '../../dashboard/format';
import { MAX_FILE_BYTES, MAX_PIXELS } from './limits';

const MEGAPIXELS = MAX_PIXELS / 1e6;

/** `problem` continues a file's name and a colon. */
export const CAUSES = {
  empty: {
    problem: 'the file is empty',
    advice: 'If the photos are in a cloud folder, download them to this device first.',
  },
  damaged: {
    problem: 'the file is damaged or cut off',
    advice: 'Copy the photos from their source again.',
  },
  gone: {
    problem: 'the file has moved or changed, or may not be read',
    advice: 'Choose the photos again.',
  },
  heic: {
    problem: 'this browser cannot read HEIC photos',
    advice: 'Export them as JPEG, or open this link in Safari.',
  },
  tiff: {
    problem: 'this browser cannot read TIFF images',
    advice: 'Export them as JPEG or PNG.',
  },
  raw: {
    problem: 'a browser cannot read RAW photos',
    advice: 'Export them as JPEG.',
  },
  format: {
    problem: 'this browser cannot read the format',
    advice: 'Export the photos as JPEG or PNG.',
  },
  deep: {
    problem: 'a browser shows this image with 16 bits of grey too dark',
    advice: 'Export the images with 8 bits.',
  },
  large: {
    problem: 'the photo is too large for a browser',
    advice: `Export the photos as JPEG with at most ${MEGAPIXELS} megapixels and ${byteSize(MAX_FILE_BYTES)}.`,
  },
} as const;

export type Cause = keyof typeof CAUSES;

/** Photos that cannot be used for the same reason. */
export interface Unreadable {
  readonly cause: Cause;
  /** Such as "this browser cannot read HEIC photos". */
  readonly problem: string;
  /** A sentence that says what to do. */
  readonly advice: string;
  readonly paths: readonly string[];
}

export class UnreadableError extends Error {
  override readonly name = 'UnreadableError';
  constructor(override readonly cause: Cause) {
    super(CAUSES[cause].problem);
  }
}

/** Group files by their causes, the most frequent one first. */
export function byCause(files: readonly { readonly path: string; readonly cause: Cause }[]): Unreadable[] {
  const groups = [...new Set(files.map(({ cause }) => cause))].map((cause) => {
    const paths = files.filter((file) => file.cause === cause).map(({ path }) => path);
    return { cause, ...CAUSES[cause], paths: paths.sort() };
  });
  return groups.sort((first, second) => second.paths.length - first.paths.length);
}
