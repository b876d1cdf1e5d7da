/** Rewrites the parts of a `tokenizer.json` that `@huggingface/tokenizers` reads differently from Python's library. */

/** Any value inside the JSON. The steps of a tokenizer are objects with a `type`. */
interface Part {
  readonly type?: unknown;
  readonly vocab?: Readonly<Record<string, number>>;
}

/** Return the JSON of a tokenizer with which the JavaScript library gives the ids that Python gives for `json`. */
export function repaired(json: string): string {
  return JSON.stringify(JSON.parse(json), (_, part: Part | null) => {
    // In JavaScript, `Whitespace` splits words at every letter that is not ASCII. A `Split` with the same pattern does
    // not. With `invert`, it keeps the matches and removes what lies between them.
    if (part?.type === 'Whitespace') {
      return { type: 'Split', pattern: { Regex: String.raw`\w+|[^\w\s]+` }, behavior: 'Removed', invert: true };
    }
    if (part?.type !== 'WordLevel' || part.vocab === undefined) return part;
    // In JavaScript, `WordLevel` gives no id for an unknown word, but `WordPiece` does. No token begins with the prefix
    // `\0`, so `WordPiece` cannot split a word, and looks up whole words as `WordLevel` would. It treats any word above
    // its limit of characters as unknown, so that limit is the length of the longest token.
    const longest = Object.keys(part.vocab).reduce((most, { length }) => Math.max(most, length), 1);
    return { ...part, type: 'WordPiece', continuing_subword_prefix: '\0', max_input_chars_per_word: longest };
  });
}
