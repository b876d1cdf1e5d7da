import { expect, test } from 'vitest';
import { maskSums } from '../../src/privacy/masked_upload';
import type { Task } from '../../src/schemas/generated/protocol';
import { sumClasses } from '../../src/training/class_sums';
import { encodeSums, encodeSumsForMasks } from '../../src/training/encoding';
import type { Engine } from '../../src/training/engine';
import type { TaskType } from '../../src/training/kind';
import type { TaskInputs, TaskResult } from '../../src/training/task';
import { bytes, vectors } from '../vectors';

const { classes, labels, features, updates, weighted } = vectors<{
  classes: number;
  labels: (number | null)[];
  features: number[][];
  updates: { sums: number; bytes: string }[];
  weighted: { weights: Task['weights']; values: number[] };
}>('class_sums');

/** Do the task in parts of two examples, with a model that always predicts the first class. */
function run(sums: number, task: Partial<Task> = {}): Promise<TaskResult> {
  const engine: Partial<Engine> = {
    begin: async () => undefined,
    features: async (inputs) => inputs,
    predict: async (_, count) => new Float32Array(count * classes),
  };
  const taskType: Partial<TaskType> = { predictBatchSize: 2, predictions: (_, count) => Array(count).fill(0) };
  const inputs = (start: number, end: number) => Float32Array.from(features.slice(start, end).flat());
  const given = { task: { labels, weights: [], ...task }, spec: { sums }, shard: { count: labels.length, inputs } };
  return sumClasses(given as TaskInputs, taskType as TaskType, engine as Engine, () => undefined);
}

const withoutMasks = async (sums: Float64Array): Promise<number[]> => [
  ...(await maskSums(encodeSumsForMasks(sums), {} as Task, [])).bytes,
];

test.each(updates)('an update of $sums sums has the same bytes as in Python', async (update) => {
  const { sums, metrics } = await run(update.sums);
  expect(encodeSums(sums!)).toEqual(bytes(update.bytes));
  expect(await withoutMasks(sums!)).toEqual([...bytes(update.bytes), ...new Uint8Array(24)]);
  expect(metrics).toMatchObject({ examples: 4, trained_images: 4, mismatched_images: 2 });
});

test('an example counts in each class with its weight, as in Python', async () => {
  const { sums } = await run(weighted.values.length, { weights: weighted.weights });
  expect([...sums!]).toEqual(weighted.values.map((value) => expect.closeTo(value, 8)));
});

test('a task is refused if it does not fit the head, or asks a visitor for a Gram matrix', async () => {
  const [small, large] = updates.map(({ sums }) => sums);
  await expect(run(small! + 1)).rejects.toThrow('do not fit');
  await expect(run(small!, { labels: labels.map(() => classes) })).rejects.toThrow('no class 3');
  await expect(run(large!, { shard: null })).rejects.toThrow('no Gram matrix');
});

test.each([NaN, 2 ** 31])('a sum of %d fails a plain task, and becomes zeros under masks', async (value) => {
  expect(() => encodeSums(Float64Array.of(1, value))).toThrow('too large or not finite');
  expect(await withoutMasks(Float64Array.of(1, value))).toEqual(Array(40).fill(0));
});
