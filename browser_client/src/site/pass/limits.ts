/** The limits for one photo in a browser. */

/** A file is read as a whole. */
export const MAX_FILE_BYTES = 100_000_000;
/** The most pixels of a photo that is decoded at its full size. They take 260 MB. */
export const MAX_PIXELS = 65_000_000;
/** The most pixels of a JPEG file that the browser can reduce while it decodes it. Phones take up to 200 million. */
export const MAX_JPEG_PIXELS = 260_000_000;
