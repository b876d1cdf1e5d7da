import { expect, test } from 'vitest';
import { decodeFile } from '../../src/texts/decode';

test('UTF-8 is decoded with and without a byte order mark', () => {
  const files = ['ü5', '\ufeffü5'].map((text) => new TextEncoder().encode(text));
  expect(files.map(decodeFile)).toEqual(['ü5', 'ü5']);
});

test('CP1252 and UTF-16 are refused', () => {
  const files = [Uint8Array.of(0xfc, 0x35), Uint8Array.of(0xff, 0xfe, 0xfc, 0), Uint8Array.of(0x35, 0)];
  expect(files.map(decodeFile)).toEqual([null, null, null]);
});
