import { describe, expect, test } from 'vitest';
import {
  changes,
  displayName,
  majorityBaseline,
  mostFrequent,
  parseDetails,
  pointsGained,
} from '../../src/runs/details';

const details = (images: readonly number[], base: readonly number[], updated: readonly number[]): string => {
  const part = (shares: readonly number[]): unknown => ({
    per_class: shares.map((share, at) => (images[at] === 0 ? null : share)),
    confusion: images.map((count, row) => images.map((_, column) => (row === column ? count : 0))),
  });
  return JSON.stringify({ classes: images.map((_, at) => `c${at}`), base: part(base), updated: part(updated) });
};

describe('results by class', () => {
  test('include the classes that have examples, with their change in percentage points', () => {
    const classes = changes(parseDetails(details([10, 0, 5], [0.5, 0, 1], [0.75, 0, 0.8])));
    expect(classes.map(({ name, examples }) => [name, examples])).toEqual([
      ['c0', 10],
      ['c2', 5],
    ]);
    expect(classes.map((change) => Math.round(pointsGained(change)))).toEqual([25, -20]);
  });

  test('are limited to the most frequent classes, in their original order', () => {
    const classes = changes(parseDetails(details([1, 9, 3, 9], [1, 1, 1, 1], [1, 1, 1, 1])));
    expect(mostFrequent(classes, 3).map(({ index }) => index)).toEqual([1, 2, 3]);
  });

  test('accept a sparse confusion matrix', () => {
    const body = JSON.parse(details([2, 1], [1, 1], [1, 1])) as { base: { confusion: unknown } };
    const full = parseDetails(JSON.stringify(body)).base.confusion;
    body.base.confusion = {
      classes: 2,
      cells: [
        [0, 0, 2],
        [1, 1, 1],
      ],
    };
    expect(parseDetails(JSON.stringify(body)).base.confusion).toEqual(full);
  });

  test('have a majority baseline if the classes are imbalanced', () => {
    const baselineOf = (...images: number[]) =>
      majorityBaseline(
        changes(
          parseDetails(
            details(
              images,
              images.map(() => 1),
              images.map(() => 1),
            ),
          ),
        ),
      );
    expect(baselineOf(76, 20, 4)).toEqual({ name: 'c0', share: 0.76 });
    expect(baselineOf(39, 31, 30)).toBeNull();
    expect(baselineOf(0, 7)).toEqual({ name: 'c1', share: 1 });
  });

  test('describe invisible bytes, and show only the first of several class names', () => {
    expect(['\\x20', '\\xc3', 'tench, Tinca tinca', ','].map(displayName)).toEqual(['space', 'byte c3', 'tench', ',']);
  });
});
