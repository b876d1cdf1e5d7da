import { describe, expect, test } from 'vitest';
import { softTargets } from '../../src/training/step_engine';

describe('soft targets', () => {
  test('are one-hot, or smoothed over all classes', () => {
    expect([...softTargets([2, 0], 3, 0)]).toEqual([0, 0, 1, 1, 0, 0]);
    const smooth = softTargets([1], 4, 0.1);
    expect([...smooth]).toEqual([0.025, 0.925, 0.025, 0.025].map(Math.fround));
  });

  test.each([-1, 3, 0.5, NaN])('reject the label %s for three classes', (label) => {
    expect(() => softTargets([0, label], 3, 0)).toThrow(`the label ${label} is not a class from 0 to 2`);
  });
});
