/**
 * Converts texts into token ids: their bytes, or the tokens of a model's `tokenizer.json`. Mirrors data/tokens.py.
 *
 * With the multilingual MiniLM, the two differ for a few rare spellings: half-width katakana with voicing marks,
 * letters with two separately encoded accents, and the control character U+0085.
 */
import { CHUNK_MS, within } from '../objects/stalls';
import { PADDING } from '../schemas/generated/constants';
import type { Rows } from '../training/shards';
import { repaired } from './repairs';

/** Return the token ids of a text, at most `length` of them. */
export type Encoder = (text: string, length: number) => readonly number[];

/** The tokens of a text are its bytes in UTF-8. */
export const encodeBytes: Encoder = (text, length) => [...new TextEncoder().encode(text).subarray(0, length)];

/**
 * Return the encoder that a `tokenizer.json` describes. A text that is too long keeps the special tokens with which
 * models such as BERT expect it to begin and end.
 */
export async function encoderOf(json: string, addsSpecialTokens = true): Promise<Encoder> {
  const { Tokenizer } = await within(CHUNK_MS, import('@huggingface/tokenizers'));
  const tokenizer = new Tokenizer(JSON.parse(repaired(json)) as object, {});
  return (text, length) => {
    const all = tokenizer.encode(text, { add_special_tokens: addsSpecialTokens }).ids;
    if (all.length <= length) return all;
    const content = tokenizer.encode(text, { add_special_tokens: false }).ids;
    const specialCount = all.length - content.length;
    // `all` is `content` with special tokens around it. Find how many come before it, and then shorten only the
    // content.
    const beginsAt = (start: number): boolean => content.every((id, index) => all[start + index] === id);
    const possibleStarts = Array.from({ length: specialCount + 1 }, (_, start) => start);
    const before = possibleStarts.find(beginsAt)!;
    const kept = content.slice(0, length - specialCount);
    return [...all.slice(0, before), ...kept, ...all.slice(before + content.length)];
  };
}

/** Return texts as `length` token ids each, cut or padded at their end. */
export function encodeTexts(texts: readonly string[], length: number, encode: Encoder): Rows<Int32Array<ArrayBuffer>> {
  const data = new Int32Array(texts.length * length).fill(PADDING);
  texts.forEach((text, index) => data.set(encode(text, length), index * length));
  return { count: texts.length, size: length, data };
}
