/** Reads the text files that a person adds to the dashboard. They must be UTF-8: a wrong guess would go unnoticed. */

/** Return the text of a file, or null if it is not UTF-8. */
export function decodeFile(bytes: Uint8Array): string | null {
  // UTF-16 without a byte order mark can be valid UTF-8, but has zeros.
  if (bytes.includes(0)) return null;
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    return null;
  }
}
