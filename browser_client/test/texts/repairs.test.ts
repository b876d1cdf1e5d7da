import { expect, test } from 'vitest';
import { encoderOf } from '../../src/texts/encode';

test('a tokenizer of words knows words with accents, and gives one id for each unknown word', async () => {
  const tokenizer = {
    added_tokens: [],
    normalizer: null,
    pre_tokenizer: { type: 'Sequence', pretokenizers: [{ type: 'Whitespace' }] },
    post_processor: null,
    decoder: null,
    model: { type: 'WordLevel', vocab: { type: 0, '[UNK]': 1, Zoë: 2, '?!': 3, to: 4 }, unk_token: '[UNK]' },
  };
  const encode = await encoderOf(JSON.stringify(tokenizer));
  expect(encode('Zoë  type?! toto Müller extraordinary', 10)).toEqual([2, 0, 3, 1, 1, 1]);
});
