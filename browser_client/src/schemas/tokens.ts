/**
 * Shows the tokens of a language model as readable text. A token for a single byte that is not a visible ASCII
 * character is written as an escape, such as `\x0a` for a line feed. data/tokens.py defines these tokens.
 */

const BYTE = /^\\x([0-9a-f]{2})$/;
const NAMES: ReadonlyMap<string, string> = new Map([
  ['\t', 'tab'],
  ['\n', 'line feed'],
  ['\r', 'carriage return'],
  [' ', 'space'],
]);

/** Return the byte of an escape such as `\x0a`, or null for any other token. */
function byteOf(token: string): number | null {
  const match = BYTE.exec(token);
  return match === null ? null : parseInt(match[1]!, 16);
}

/** Join tokens to text. A character that is incomplete at the start or end is left out. */
export function textOf(tokens: readonly string[]): string {
  const encoder = new TextEncoder();
  const bytes = tokens.flatMap((token) => byteOf(token) ?? [...encoder.encode(token)]);
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(Uint8Array.from(bytes));
  return text.replace(/^\ufffd+|\ufffd+$/g, '');
}

/** Return a name for a token that is invisible or only part of a character, or null for other tokens. */
export function wordFor(token: string): string | null {
  const byte = byteOf(token);
  if (byte === null) return NAMES.get(token) ?? null;
  return NAMES.get(String.fromCharCode(byte)) ?? `byte ${byte.toString(16).padStart(2, '0')}`;
}
