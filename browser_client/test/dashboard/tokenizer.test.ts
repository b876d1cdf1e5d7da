import { expect, test } from 'vitest';
import { parseTokenizer } from '../../src/texts/tokenizer';

const tokenizer = (type: string, decoder: string, tokens: readonly string[]) =>
  parseTokenizer(
    JSON.stringify({
      added_tokens: [{ id: 0, special: true, content: tokens[0] }],
      decoder: { type: decoder },
      model: { type, vocab: Object.fromEntries(tokens.map((token, id) => [token, id])) },
    }),
  );

test.each([
  ['words and their parts', 'WordPiece', 'WordPiece', ['[CLS]', 'free', 'ring', '##tone', '##s'], 'free ringtones'],
  ['bytes', 'BPE', 'ByteLevel', ['<s>', 'ĠcafÃ', '©', 'Ġis', 'Ċ', 'Ã'], 'café is'],
  ['pieces of a sentence', 'BPE', 'Sequence', ['<s>', '▁Win', 'ner', '▁!'], 'Winner !'],
])('joins %s to a text without special tokens', (_, type, decoder, tokens, expected) => {
  expect(tokenizer(type, decoder, tokens)([...tokens.keys()])).toBe(expected);
});

test('rejects a tokenizer without ids', () => {
  expect(() => parseTokenizer('{"model": {"vocab": [["a", -1.5]]}}')).toThrow('tokenizer.model.vocab');
});
