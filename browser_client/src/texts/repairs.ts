/** Rewrites the parts of a `tokenizer.json` that `@huggingface/tokenizers` reads differently from Python's library. */

interface Part {
  readonly type?: unknown;
  readonly vocab?: Readonly<Record<string, number>>;
}

/** Return a tokenizer that gives the ids that Python gives for `json`. */
export function repaired(json: string): string {
  return JSON.stringify(JSON.parse(json), (_, part: Part | null) => {
    // The library splits words at every letter that is not ASCII.
    if (part?.type === 'Whitespace') {
      return { type: 'Split', pattern: { Regex: String.raw`\w+|[^\w\s]+` }, behavior: 'Removed', invert: true };
    }
    if (part?.type !== 'WordLevel' || part.vocab === undefined) return part;
    // The library has no id for unknown words. A word has a single piece if no token begins with the prefix.
    const longest = Object.keys(part.vocab).reduce((most, { length }) => Math.max(most, length), 1);
    return { ...part, type: 'WordPiece', continuing_subword_prefix: '\0', max_input_chars_per_word: longest };
  });
}
