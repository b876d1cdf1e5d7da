import { expect, test } from 'vitest';
import { capital } from '../../src/dashboard/format';
import { errorText, metricBy, metricOf, scoreText, sharedName, sharedText } from '../../src/dashboard/metric';
import { parseDetails } from '../../src/runs/details';
import { parseJson } from '../../src/schemas/checks';
import { Score } from '../../src/schemas/generated/events';

test('a run of quantities is judged by R², all others by accuracy', () => {
  const [accuracy, r2] = [metricOf('vectors'), metricOf('regression')];
  expect([accuracy.text(0.742), accuracy.change(-0.031)]).toEqual(['74.2%', '−3.1']);
  expect([r2.text(0.742), r2.change(-0.031), r2.text(null)]).toEqual(['0.742', '−0.031', '–']);
  const score = parseJson('{"accuracy": 0.5, "loss": 1}', Score, 'score');
  expect(scoreText(score)).toBe('50.0%');
  expect(scoreText({ ...score, mean_absolute_error: 3 })).toBe('R² 0.500');
  expect([sharedName([]), sharedName([r2]), sharedName([accuracy, r2])]).toEqual(['accuracy', 'R²', 'score']);
  expect(capital('accuracy')).toBe('Accuracy');
});

test('mean errors have three digits, as in the terminal', () => {
  expect([12_345, 0.012345, 0, undefined].map(errorText)).toEqual(['12300', '0.0123', '0', '–']);
});

test('the ranges of a quantity are read like classes', () => {
  const byClass = { per_class: [1, null], confusion: [[2, 0], [0, 0]] }; // prettier-ignore
  expect(parseDetails(JSON.stringify({ classes: ['1 to 2', '3'], base: byClass, updated: byClass })).classes).toEqual([
    '1 to 2',
    '3',
  ]);
});

test('runs with different metrics share an axis without a unit', () => {
  expect(sharedText(['image-classification', 'text'])(0.742)).toBe('74.2%');
  expect(sharedText(['regression'])(0.742)).toBe('0.742');
  expect(sharedText(['image-classification', 'regression'])(0.742)).toBe('0.742');
});

test('a tiny mean of own code does not read as zero', () => {
  const delta = metricBy('min:target_delta', 'vectors');
  expect([1e-5, 0, 0.25, null].map((value) => delta.text(value))).toEqual(['1.00e-5', '0.000', '0.250', '–']);
});
