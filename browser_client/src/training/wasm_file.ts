/** Recognises a web page or a cut-off download in place of a WebAssembly binary, without compiling it. */

/** The magic number and the version. */
const HEADER_BYTES = 8;

/** Return whether the bytes begin like WebAssembly, and end exactly where a section ends. */
export function isWholeWasm(bytes: Uint8Array): boolean {
  if (new TextDecoder().decode(bytes.subarray(0, 4)) !== '\0asm') return false;
  let position = HEADER_BYTES;
  // A section has one byte for its type, then its size, and then its content.
  while (position < bytes.length) position = endOfSection(bytes, position + 1);
  return position === bytes.length;
}

/** Read the size at `start`, which is in LEB128: seven bits in each byte, and the eighth says that more follow. */
function endOfSection(bytes: Uint8Array, start: number): number {
  let size = 0;
  for (const [index, byte] of bytes.subarray(start).entries()) {
    size += (byte % 128) * 128 ** index;
    if (byte < 128) return start + index + 1 + size;
  }
  return Infinity;
}
