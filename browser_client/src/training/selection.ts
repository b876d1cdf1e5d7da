/** Selects the examples to train on and forms batches, as agents/core/learning/selection.py does. */
import type { Task, TaskSpec } from '../schemas/generated/protocol';
import { mix, randomBits } from './augment';
import type { Batch } from './kind';

/**
 * Return the indices of the examples to train on, in ascending order. If `select` is `all`, these are all examples with
 * a label, otherwise only those whose prediction differs from their label.
 */
export function selectExamples(
  predictions: readonly number[],
  labels: Task['labels'],
  select: TaskSpec['select'],
): number[] {
  return labels.flatMap((label, at) => (label !== null && (select === 'all' || label !== predictions[at]) ? [at] : []));
}

/**
 * Divide the chosen indices into batches of `size`, in an order that follows from the seed. The last batch may be
 * smaller.
 */
export function shuffledBatches(chosen: readonly number[], size: number, seed: number): number[][] {
  const key = mix(seed);
  return inParts(
    [...chosen].sort((a, b) => randomBits(key, a) - randomBits(key, b)),
    size,
  );
}

/** Divide indices into parts of `size`. The last part may be smaller. */
export const inParts = (indices: readonly number[], size: number): number[][] =>
  Array.from({ length: Math.ceil(indices.length / size) }, (_, at) => indices.slice(at * size, (at + 1) * size));

/**
 * Return steps on the chosen examples without augmentation. `targets` returns the targets of the example at an index,
 * by default its label.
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

/**
 * Return how many examples with this many logits to predict at a time. Their logits then take at most 64 MiB, unless
 * those of a single example take more.
 */
export function predictBatchSize(logits: number): number {
  return Math.max(1, Math.floor(2 ** 24 / logits));
}

/** Return the logits of each of `count` examples. They are the last `classes` values in an example's outputs. */
export function logitsOf(outputs: Float32Array, count: number, classes: number): Float32Array[] {
  const row = outputs.length / count;
  return Array.from({ length: count }, (_, at) => outputs.subarray((at + 1) * row - classes, (at + 1) * row));
}

/** Return the class with the largest logit for each of `count` examples, or the first one in a tie. */
export function argmax(outputs: Float32Array, count: number, classes: number): number[] {
  return logitsOf(outputs, count, classes).map((logits) => {
    let best = 0;
    for (let index = 1; index < classes; index++) if (logits[index]! > logits[best]!) best = index;
    return best;
  });
}

/** Return the index of the level that is nearest to a quantity. */
export function nearest(levels: readonly number[], quantity: number): number {
  const distances = levels.map((level) => Math.abs(level - quantity));
  return distances.indexOf(Math.min(...distances));
}
