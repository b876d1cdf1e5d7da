import { expect, test } from 'vitest';
import { decodeFile } from '../../src/texts/decode';

test('text files of Windows and of spreadsheets are decoded', () => {
  const utf16 = Uint8Array.of(0xff, 0xfe, 0xfc, 0, 0x35, 0);
  const files = [Uint8Array.of(0xfc, 0x35), utf16, new TextEncoder().encode('\ufeffü5')];
  expect(files.map(decodeFile)).toEqual(['ü5', 'ü5', 'ü5']);
});
