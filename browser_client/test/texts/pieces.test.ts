import { expect, test } from 'vitest';
import { Texts } from '../../src/package/worker/texts';
import type { Manifest } from '../../src/schemas/generated/manifest';
import { MAX_PIECES, piecesOf, strongestEvidence } from '../../src/texts/pieces';

const fits = (text: string): boolean => text.length <= 12;

test.each([
  ['Hi. It is\n3.5! Why?\r\n\r\nBye', ['Hi.', 'It is\n3.5!', 'Why?', 'Bye']],
  ['你好。有老鼠！', ['你好。', '有老鼠！']],
  ['no full stop at all', ['no full', 'stop at all']],
  ['🐀'.repeat(7), ['🐀'.repeat(3), '🐀'.repeat(4)]],
])('%j is read whole, in pieces that fit', (text, texts) => {
  expect(piecesOf(text, fits)).toEqual({ texts, isCut: false });
});

test.each([
  [MAX_PIECES, 'Rats.', false],
  [2 * MAX_PIECES, 'Rats. Rats.', false],
  [2 * MAX_PIECES + 1, 'Rats. Rats.', true],
])('%d sentences give pieces like %j, and are cut: %s', (count, piece, isCut) => {
  expect(piecesOf('Rats. '.repeat(count), fits)).toEqual({ texts: Array(MAX_PIECES).fill(piece), isCut });
});

test('a text is long from the first token that does not fit, and no unread end is concealed', async () => {
  const manifest = { files: {}, model: { tokens: 4, vocabulary: 256 } } as unknown as Manifest;
  const given = ['a. b', 'a. bc', [1, 2, 3, 4], [1, 2, 3, 4, 5], `a${' '.repeat(5_000)}b`];
  const long = await new Texts(manifest, Promise.reject).longOnes(given, async () => undefined);
  expect(Object.fromEntries(long)).toEqual({
    1: { texts: ['a.', 'bc'], isCut: false },
    3: { texts: [], isCut: true },
    4: { texts: ['a'], isCut: true },
  });
});

test('one clear piece outweighs many vague ones, whatever their offset and the unused outputs', () => {
  const greeting = Array<Float32Array>(10).fill(Float32Array.of(101, 99, 500));
  expect([...strongestEvidence([...greeting, Float32Array.of(-3, 3, 0)], [0, 1])]).toEqual([1, 3, -Infinity]);
});
