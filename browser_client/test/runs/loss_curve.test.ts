import { expect, test } from 'vitest';
import { lossCurve } from '../../src/runs/curves';

test('a short training has a loss for each step', () => {
  expect(lossCurve([2, null, 1], 2, 1)).toEqual({
    unit: 'step',
    points: [
      [1, 2],
      [3, 1],
    ],
  });
});

test('the losses of a long training are spread over its steps, whose number is unknown', () => {
  const { unit, points } = lossCurve(new Array<number>(64).fill(1), 1, 1);
  expect(unit).toBe('progress in %');
  expect([points[0], points[1], points.at(-1)]).toEqual([
    [0, 1],
    [1.6, 1],
    [100, 1],
  ]);
  expect(lossCurve([], 2, 1).points).toEqual([
    [0, 2],
    [100, 1],
  ]);
});
