import { expect, test } from 'vitest';
import type { Task, UpdateMetrics } from '../../src/schemas/generated/protocol';
import { bestGuesses, logitsOf } from '../../src/training/logits';
import { withoutExampleData } from '../../src/training/own_examples';
import { readImages, writeImages } from '../../src/training/shards';

test('the most probable classes of each image come first, with their probabilities', () => {
  const [first, second] = logitsOf(new Float32Array([0, 1, 2, 3, 5, 5, 5, 5]), 2, 4).map((logits) =>
    bestGuesses(logits),
  );
  expect(first!.map(({ index }) => index)).toEqual([3, 2, 1]);
  expect(first![0]!.share).toBeCloseTo(0.6439, 4);
  expect(second!.map(({ index, share }) => [index, share])).toEqual([
    [0, 0.25],
    [1, 0.25],
    [2, 0.25],
  ]);
});

test('metrics for own images contain only how much and how long they were trained on', () => {
  const metrics: UpdateMetrics = {
    predictions: [1, 2],
    examples: 2,
    mismatched_images: 1,
    trained_images: 7,
    loss_first: 1,
    loss_last: 0.5,
    losses: [1, 0.5],
    predict_s: 0.1,
    train_s: 0.2,
    platform: 'browser',
  };
  const reduced = withoutExampleData(metrics, { labels: [1, null, 3] } as unknown as Task);
  expect(reduced).toEqual({
    predictions: [],
    examples: 2,
    mismatched_images: 0,
    trained_images: 7,
    loss_first: null,
    loss_last: null,
    losses: [],
    predict_s: 0.1,
    train_s: 0.2,
    platform: 'browser',
    own_examples: true,
  });
});

test('written images can be read again', () => {
  const images = { count: 2, height: 2, width: 3, channels: 1, data: new Uint8Array(12).map((_, at) => at) };
  expect(readImages(writeImages(images))).toEqual(images);
});
