import { expect, test } from 'vitest';
import { subjectOf } from '../../src/dashboard/parts/run_row';
import { DEFAULT_KIND } from '../../src/schemas/generated/constants';

test.each([
  [DEFAULT_KIND, ['cup', 'pen'], 2, 'cup, pen'],
  [DEFAULT_KIND, ['tench, Tinca tinca', 'goldfish'], 1000, 'tench, goldfish and 998 more'],
  [DEFAULT_KIND, [], 0, ''],
  ['regression', ['1.5', '2'], 64, 'predicts a number'],
])('the list of runs says what a run of %s with %j learns', (kind, classes, class_count, subject) => {
  expect(subjectOf({ kind, classes, class_count })).toBe(subject);
});
