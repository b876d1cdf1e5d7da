/** Reads an image file's format and size without decoding it, so that a huge one never takes its memory. */

export type Format = 'jpeg' | 'png' | 'gif' | 'webp' | 'bmp' | 'avif' | 'heic' | 'tiff';

export interface Header {
  /** The sides before any rotation. They are 0 if the header does not tell them. */
  readonly width: number;
  readonly height: number;
  /** A JPEG file that is stored in several scans. Its decoder needs memory for the full size. */
  readonly isProgressive?: boolean;
  /** A PNG file with 16 bits of grey. */
  readonly isDeepGrey?: boolean;
  /** Some browsers decode the start of such a file, and make up the rest. */
  readonly isCutOff?: boolean;
}

/** The bytes at the start of a file that `formatOf` needs. */
export const SIGNATURE_BYTES = 32;
const SIGNATURES: Readonly<Record<Format, RegExp>> = {
  jpeg: /^\xff\xd8\xff/,
  png: /^\x89PNG\r\n/,
  gif: /^GIF8[79]a/,
  webp: /^RIFF....WEBP/s,
  // oxlint-disable-next-line no-control-regex
  bmp: /^BM....\0\0\0\0/s,
  avif: /^....ftyp.*avi[fs]/s,
  heic: /^....ftyp(hei[cxms]|hev[cx]|m[is]f1)/s,
  // oxlint-disable-next-line no-control-regex
  tiff: /^(II[*+]\0|MM\0[*+])/,
};
const UNKNOWN: Header = { width: 0, height: 0 };

const MARKER = 0xff;
const START_OF_SCAN = 0xda;
const END_OF_IMAGE = 0xd9;
/** The markers of frames, which have the size. */
const PLAIN_FRAMES = [0xc0, 0xc1, 0xc9];
const PROGRESSIVE_FRAMES = [0xc2, 0xca];

const textAt = (bytes: Uint8Array, start: number, length: number): string =>
  String.fromCharCode(...bytes.subarray(start, start + length));

/** Return the format by the first bytes, because photos often have another format's ending. */
export function formatOf(bytes: Uint8Array): Format | null {
  const start = textAt(bytes, 0, SIGNATURE_BYTES);
  return (Object.keys(SIGNATURES) as Format[]).find((format) => SIGNATURES[format].test(start)) ?? null;
}

export function headerOf(bytes: Uint8Array, format: Format): Header {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  try {
    if (format === 'jpeg') return ofJpeg(bytes, view);
    if (format === 'png') return ofPng(bytes, view);
    if (format === 'webp') return ofWebp(bytes, view);
    if (format === 'gif') return { width: view.getUint16(6, true), height: view.getUint16(8, true) };
    return UNKNOWN;
  } catch (error) {
    if (error instanceof RangeError) return { ...UNKNOWN, isCutOff: true };
    throw error;
  }
}

/** Walk from segment to segment, which skips the preview inside the EXIF data. */
function ofJpeg(bytes: Uint8Array, view: DataView): Header {
  let header = UNKNOWN;
  let at = 2;
  for (;;) {
    // Decoders skip stray bytes and padding in front of a marker.
    while (view.getUint8(at) !== MARKER || view.getUint8(at + 1) === MARKER) at += 1;
    const marker = view.getUint8(at + 1);
    if (marker === START_OF_SCAN) return { ...header, isCutOff: !endsAfter(bytes, at) };
    const isProgressive = PROGRESSIVE_FRAMES.includes(marker);
    if (isProgressive || PLAIN_FRAMES.includes(marker)) {
      header = { height: view.getUint16(at + 5), width: view.getUint16(at + 7), isProgressive };
    }
    at += 2 + view.getUint16(at + 2);
  }
}

/** Return whether a JPEG image ends after this position. Phones append further data, such as a short video. */
function endsAfter(bytes: Uint8Array, position: number): boolean {
  for (let at = bytes.length - 1; at > position; at--) {
    if (bytes[at] === END_OF_IMAGE && bytes[at - 1] === MARKER) return true;
  }
  return false;
}

function ofPng(bytes: Uint8Array, view: DataView): Header {
  // A chunk has its length, its name, its data and a checksum. The view throws if one reaches beyond the end.
  for (let at = 8; at !== bytes.length && textAt(bytes, at + 4, 4) !== 'IEND';) at += 12 + view.getUint32(at);
  const isDeepGrey = view.getUint8(24) === 16 && view.getUint8(25) === 0;
  return { width: view.getUint32(16), height: view.getUint32(20), isDeepGrey };
}

function ofWebp(bytes: Uint8Array, view: DataView): Header {
  const isCutOff = bytes.length < 8 + view.getUint32(4, true);
  const bits = (at: number, skipped: number, count: number): number =>
    (view.getUint32(at, true) >>> skipped) % 2 ** count;
  const kind = textAt(bytes, 12, 4);
  if (kind === 'VP8X') return { width: 1 + bits(24, 0, 24), height: 1 + bits(26, 8, 24), isCutOff };
  if (kind === 'VP8L') return { width: 1 + bits(21, 0, 14), height: 1 + bits(21, 14, 14), isCutOff };
  return { width: bits(26, 0, 14), height: bits(26, 16, 14), isCutOff };
}
