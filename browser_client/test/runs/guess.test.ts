import { expect, test } from 'vitest';
import { guessOf, meansOf, measuredClasses } from '../../src/runs/class_measures';
import type { ClassResults } from '../../src/runs/details';

test('a guess has the measures of a model that always answers with the largest class', () => {
  const confusion = [
    [0, 26],
    [0, 74],
  ];
  const alwaysNo = { confusion, auc: [0.5, 0.5] };
  const details = { classes: ['yes', 'no'], base: alwaysNo, updated: alwaysNo } as unknown as ClassResults;
  const classes = measuredClasses(details, 'updated');
  const guess = guessOf(classes)!;
  expect(guess.name).toBe('no');
  for (const [key, value] of Object.entries({ accuracy: 0.74, ...meansOf(classes) })) {
    expect(guess.values.get(key)).toBeCloseTo(value!);
  }
});
