/** Decides which of a task's examples train in which step, as agents/core/learning/selection.py does. */
import type { Task, TaskSpec } from '../schemas/generated/protocol';
import type { Batch } from './kind';
import { mix, randomBits } from './random';

/**
 * Return the indices of the examples to train on, in ascending order. If `select` is `all`, these are all examples with
 * a label, otherwise only those whose prediction differs from their label.
 */
export function selectExamples(
  predictions: readonly number[],
  labels: Task['labels'],
  select: TaskSpec['select'],
): number[] {
  return labels.flatMap((label, index) => {
    if (label === null) return [];
    const isChosen = select === 'all' || label !== predictions[index];
    return isChosen ? [index] : [];
  });
}

/**
 * Divide the chosen indices into batches of `size`, in an order that follows from the seed. The last batch may be
 * smaller.
 */
export function shuffledBatches(chosen: readonly number[], size: number, seed: number): number[][] {
  // Sort by a hash of seed and index, which gives the same order as in Python.
  const key = mix(seed);
  const shuffled = [...chosen].sort((first, second) => randomBits(key, first) - randomBits(key, second));
  return inParts(shuffled, size);
}

/** Divide indices into parts of `size`. The last part may be smaller. */
export const inParts = (indices: readonly number[], size: number): number[][] =>
  Array.from({ length: Math.ceil(indices.length / size) }, (_, index) =>
    indices.slice(index * size, (index + 1) * size),
  );

/**
 * Yield the batches of one epoch on the chosen examples. They have no generated examples, which are augmented copies.
 * `targets` returns the targets of the example at an index, by default its label.
 */
export function* plainBatches(
  chosen: readonly number[],
  task: Task,
  spec: TaskSpec,
  targets = (index: number): readonly number[] => [task.labels[index]!],
): Iterable<Batch> {
  for (const indices of shuffledBatches(chosen, spec.batch_size ?? 1, task.seed)) {
    yield { indices, generatedInputs: new Float32Array(), generatedCount: 0, targets: indices.flatMap(targets) };
  }
}
