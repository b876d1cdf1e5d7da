/** Converts token ids back to text with a `tokenizer.json`, the format of the library `tokenizers`. */
import { flag, integer, list, named, optional, parseJson, record, text } from '../schemas/checks';

/** Return the text of token ids, without special tokens such as [CLS]. */
export type ToText = (ids: readonly number[]) => string;

const MAX_TOKENS = 1_000_000;
const tokenizer = record({
  added_tokens: optional(list(record({ id: integer(0), special: flag }))),
  decoder: optional(record({ type: optional(text()) })),
  model: record({ type: optional(text()), vocab: named(integer(0), MAX_TOKENS) }),
});

/** Read a tokenizer. Throws CheckError if it is damaged, or if its vocabulary is not a map from tokens to ids. */
export function parseTokenizer(body: string): ToText {
  const { added_tokens, decoder, model } = parseJson(body, tokenizer, 'tokenizer');
  const specialTokens = (added_tokens ?? []).filter((token) => token.special);
  const special = new Set(specialTokens.map(({ id }) => id));
  const tokens = new Map(Object.entries(model.vocab).map(([token, id]) => [id, token]));
  let join = joinWords;
  if (decoder?.type === 'ByteLevel') join = joinBytes;
  else if (model.type === 'BPE') join = joinSentencePieces;
  return (ids) => {
    const ordinary = ids.filter((id) => !special.has(id));
    return join(ordinary.map((id) => tokens.get(id) ?? '')).trim();
  };
}

/** Join words, and parts of words that begin with `##`, as BERT has them. */
const joinWords = (tokens: readonly string[]): string => tokens.join(' ').replaceAll(' ##', '');

/** Join parts of words that have `▁` in place of spaces. */
const joinSentencePieces = (tokens: readonly string[]): string => tokens.join('').replaceAll('▁', ' ');

/**
 * Join tokens whose characters stand for bytes, as GPT-2 has them. A byte that is a visible Latin-1 character stands
 * for itself. The others are written as the characters from U+0100 on.
 */
function joinBytes(tokens: readonly string[]): string {
  // An unknown character becomes 0xff, which is invalid in UTF-8, and so decodes as the replacement character U+FFFD.
  const bytes = [...tokens.join('')].map((character) => BYTE_OF.get(character) ?? 0xff);
  // The tokens can begin or end in the middle of a character. Drop the replacement characters that this causes.
  return new TextDecoder().decode(Uint8Array.from(bytes)).replace(/^\ufffd+|\ufffd+$/g, '');
}

const SOFT_HYPHEN = 0xad;

function isVisible(byte: number): boolean {
  if (byte < 0x7f) return byte > 0x20;
  return byte > 0xa0 && byte !== SOFT_HYPHEN;
}

const ALL_BYTES = Array.from({ length: 256 }, (_, byte) => byte);
const INVISIBLE_BYTES = ALL_BYTES.filter((byte) => !isVisible(byte));
const BYTE_OF: ReadonlyMap<string, number> = new Map([
  ...ALL_BYTES.filter(isVisible).map((byte) => [String.fromCharCode(byte), byte] as const),
  ...INVISIBLE_BYTES.map((byte, index) => [String.fromCharCode(0x100 + index), byte] as const),
]);
