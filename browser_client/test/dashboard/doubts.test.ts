import { expect, test } from 'vitest';
import { unbeatenGuess } from '../../src/dashboard/parts/doubts';
import type { ScoredRound } from '../../src/runs/best';

function guess(score: object, ...confusion: number[][]): string {
  const scores = { confusion, per_class: [], auc: [] };
  const whole = { mean_absolute_error: null, auc: null, ...score } as ScoredRound['score'];
  return unbeatenGuess(whole, { classes: ['a', 'b'], base: scores, updated: scores });
}

test('a model that finds a rare class beats a guess, even with a lower accuracy', () => {
  expect(guess({}, [95, 0], [5, 0])).toBe('the most frequent class: accuracy 95.0% against 95.0%');
  expect(guess({ auc: 0.9 }, [95, 0], [5, 0])).toContain('AUC 0.900');
  expect(guess({}, [85, 10], [1, 4])).toBe('');
  expect(guess({}, [26, 24], [25, 25])).toContain('within chance');
  expect(guess({}, [30, 20], [24, 26])).toBe('');
  expect(guess({}, [9, 0], [0, 0])).toBe('');
});

test('a quantity needs a positive R²', () => {
  expect(guess({ accuracy: -3.6, mean_absolute_error: 1 })).toContain('the mean');
  expect(guess({ accuracy: 0.2, mean_absolute_error: 1 }, [9, 0], [1, 0])).toBe('');
});
