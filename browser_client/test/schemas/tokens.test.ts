import { expect, test } from 'vitest';
import { textOf, wordFor } from '../../src/schemas/tokens';

/** Return tokens with the names of the byte tokenizer in data/tokens.py. */
const tokensOf = (text: string): string[] =>
  [...new TextEncoder().encode(text)].map((byte) =>
    byte > 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`,
  );

test('tokens that are bytes are joined to characters', () => {
  expect(textOf(tokensOf('Der rote Apfel\nliegt über 5 € 🍎'))).toBe('Der rote Apfel\nliegt über 5 € 🍎');
  expect(textOf(['über', ' ', 'ga', 'ng'])).toBe('über gang');
});

test('an incomplete character at an end of the window is left out', () => {
  expect(textOf(tokensOf('€ für €').slice(1, -1))).toBe(' für ');
  expect(textOf([])).toBe('');
});

test('invisible tokens have a name', () => {
  expect([' ', '\\x20', '\n', '\\x0a', '\\xc3', '\\x00', 'a', '\\'].map(wordFor)).toEqual([
    'space',
    'space',
    'line feed',
    'line feed',
    'byte c3',
    'byte 00',
    null,
    null,
  ]);
});
