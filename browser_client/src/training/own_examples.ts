/**
 * Training on examples that the person at this browser has added. They replace one user's examples in each round. The
 * examples never leave the browser; the update trained on them does.
 *
 * Adding a user for the person would change the quorum whenever a tab opens or closes. The update has the weight of the
 * replaced user, so a client gains no weight by claiming more examples.
 *
 * A task with a `holder` is bound to this device. Its user is the person, and its shard is only a stand-in.
 */
import type { Terms } from '../privacy/policy';
import type { Task, UpdateMetrics } from '../schemas/generated/protocol';

export interface OwnExamples {
  /** The run that may use the examples, or null for the tasks of any run that are bound to this device. */
  readonly run: string | null;
  /** The terms that the person has seen and agreed to, or null for a plain run. No other terms get the examples. */
  readonly terms: Terms | null;
  /** The examples in the format of a user's shard. */
  readonly shard: Uint8Array<ArrayBuffer>;
  /** The class of each example. Examples with null are not trained on. */
  readonly labels: readonly (number | null)[];
  /** True if strangers share the token, so that they can download what the run keeps for a user. */
  readonly isPublic?: boolean;
  /** The rounds in which earlier workers of this page have used the examples. */
  readonly usedRounds?: readonly number[];
  /** Factor on the update. A lesson shows with it what a cheat can do. */
  readonly scale?: number;
}

/** A possible class of an example. `share` is its probability, from 0 to 1. */
export interface Guess {
  readonly index: number;
  readonly share: number;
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

/**
 * Remove everything from the metrics that depends on the person's examples, except how much and how long they were
 * trained on. `examples` is the number of labelled examples that they replaced.
 */
export function withoutExampleData(metrics: UpdateMetrics, task: Task): UpdateMetrics {
  return {
    ...metrics,
    predictions: [],
    examples: task.labels.filter((label) => label !== null).length,
    mismatched_images: 0,
    loss_first: null,
    loss_last: null,
    losses: [],
    own_examples: true,
  };
}
