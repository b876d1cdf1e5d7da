import { expect, test } from 'vitest';
import { newsSince, stampOf } from '../../src/site/state/stamp';

function stamp(files: number, labels: Record<string, string | null>): string {
  const corrections = Object.entries(labels).map(([photo, label], number) => ({ photo, label, number }));
  return stampOf(files, corrections);
}

test('a stamp depends neither on the order of the labels, nor on one that was taken back', () => {
  expect(stamp(9, { a: 'dent', b: 'fine', c: null })).toBe(stamp(9, { b: 'fine', a: 'dent' }));
});

test.each([
  [9, { a: 'dent' }, null],
  [9, { a: 'dent', b: 'fine', c: 'fine' }, '2 new labels'],
  [9, { a: 'fine', b: 'fine' }, '2 changed labels'],
  [9, { a: null }, '1 changed label'],
  [12, { a: 'dent', b: 'fine' }, '1 new label and 3 new photos'],
])('%d files with the labels %j have the news %j', (files, labels, news) => {
  expect(newsSince(stamp(9, { a: 'dent' }), stamp(files, labels))).toBe(news);
});
