/**
 * Reads a model's outputs as predicted classes. The outputs of a batch are one flat array, with a part for each
 * example.
 */
import type { Manifest } from '../schemas/generated/manifest';
import { estimateOf } from './levels';

/** The number of float32 values in 64 MiB. */
const MAX_BATCH_LOGITS = 2 ** 24;

/**
 * Return how many examples with this many logits to predict at a time. Their logits then take at most 64 MiB, unless
 * those of a single example take more.
 */
export function predictBatchSize(logits: number): number {
  return Math.max(1, Math.floor(MAX_BATCH_LOGITS / logits));
}

/**
 * Return the logits of each of `count` examples, which are the last `classes` values of its outputs. A language model
 * has logits for every position, and only those of the last one predict the next token.
 */
export function logitsOf(outputs: Float32Array, count: number, classes: number): Float32Array[] {
  const row = outputs.length / count;
  return Array.from({ length: count }, (_, index) => outputs.subarray((index + 1) * row - classes, (index + 1) * row));
}

/** Return the class with the largest logit for each of `count` examples, or the first one in a tie. */
export function argmax(outputs: Float32Array, count: number, classes: number): number[] {
  return logitsOf(outputs, count, classes).map((logits) => {
    let best = 0;
    for (let index = 1; index < classes; index++) {
      if (logits[index]! > logits[best]!) best = index;
    }
    return best;
  });
}

/** A possible class of an example. `share` is its probability, from 0 to 1. */
export interface Guess {
  readonly index: number;
  readonly share: number;
  /** Only in a regression: the exact estimate, to which this class is the nearest level. */
  readonly value?: number;
}

/** Return the logarithm of each class's probability. */
export function logSoftmax(logits: Float32Array): number[] {
  const largest = logits.reduce((a, b) => Math.max(a, b));
  const sum = logits.reduce((total, logit) => total + Math.exp(logit - largest), 0);
  return Array.from(logits, (logit) => logit - largest - Math.log(sum));
}

/** Return the `top` most probable classes of an example, the best first. */
export function bestGuesses(logits: Float32Array, top = 3): readonly Guess[] {
  const guesses = logSoftmax(logits).map((logarithm, index) => ({ index, share: Math.exp(logarithm) }));
  return guesses.sort((a, b) => b.share - a.share || a.index - b.index).slice(0, top);
}

/** Return the `top` classes of an example, or for a regression its estimate. */
export function guessesOf({ model }: Manifest, logits: Float32Array, top?: number): readonly Guess[] {
  if (!('values' in model) || model.quantity === null) return bestGuesses(logits, top);
  const [nearestLevel] = bestGuesses(logits, 1);
  return [{ ...nearestLevel!, value: estimateOf(logits, model.classes, model.quantity) }];
}
