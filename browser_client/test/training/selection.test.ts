import { describe, expect, test } from 'vitest';
import { argmax, predictBatchSize } from '../../src/training/logits';
import { selectExamples, shuffledBatches } from '../../src/training/selection';

describe('the examples to train on', () => {
  test('are the misclassified ones, or all that have a label, in their order', () => {
    expect(selectExamples([1, 1, 1], [0, 1, null], 'mismatched')).toEqual([0]);
    expect(selectExamples([1, 1, 1], [2, null, 0], 'mismatched')).toEqual([0, 2]);
    expect(selectExamples([1, 1, 1], [0, 1, null], 'all')).toEqual([0, 1]);
  });

  test('are divided into batches, in an order that depends on the seed', () => {
    const chosen = Array.from({ length: 25 }, (_, at) => 2 * at);
    const batches = shuffledBatches(chosen, 10, 7);
    expect(batches.map(({ length }) => length)).toEqual([10, 10, 5]);
    expect(batches.flat()).not.toEqual(chosen);
    expect(batches.flat().sort((a, b) => a - b)).toEqual(chosen);
    expect(shuffledBatches(chosen, 25, 7)).toEqual([batches.flat()]);
    expect(shuffledBatches(chosen, 10, 8)).not.toEqual(batches);
    expect(shuffledBatches([], 10, 7)).toEqual([]);
  });
});

test('few examples with many outputs are predicted at a time', () => {
  expect([predictBatchSize(128 * 8192), predictBatchSize(10_000 * 8192), predictBatchSize(10)]).toEqual([
    16, 1, 1_677_721,
  ]);
});

test('a prediction is the first of the largest logits at the end of a row', () => {
  expect(argmax(Float32Array.of(1, 3, 3, -1, -2, -1), 2, 3)).toEqual([1, 0]);
  expect(argmax(Float32Array.of(9, 0, 1, 2, 0, 9, 2, 1), 2, 2)).toEqual([1, 0]);
});
