/**
 * Describes the examples that the person at this browser has added, with what an update's metrics may report about
 * them. The examples never leave the browser; the update trained on them does.
 *
 * Own examples fill a place, or replace those of one simulated user in each round. In the second case, the update has
 * that user's weight.
 */
import type { Terms } from '../privacy/policy';
import type { Task, UpdateMetrics } from '../schemas/generated/protocol';

export interface OwnExamples {
  /** The run that may use the examples. With null, any run may, but only in tasks without a shard. */
  readonly run: string | null;
  /**
   * The privacy terms that the person has agreed to, or null for a run without masks. The run's terms must equal them.
   */
  readonly terms: Terms | null;
  /** The examples in the format of a user's shard. */
  readonly shard: Uint8Array<ArrayBuffer>;
  /** The class of each example. Examples with null are not trained on. */
  readonly labels: readonly (number | null)[];
  /**
   * True if strangers share the page's access token. They could download a personal model that the server stores for a
   * user, so runs with such stored state must not use the examples.
   */
  readonly isPublic?: boolean;
  /** True if the person has agreed to send class sums. The examples are then not trained on. */
  readonly sendsClassSums?: boolean;
  /** The rounds that used the examples before this worker started. The worker does not use them there again. */
  readonly usedRounds?: readonly number[];
  /** Multiplies the update. The classroom demonstration uses it to show what an attacker can do. */
  readonly scale?: number;
  /** The results of the predictions in the visitor's earlier tasks. Without them, an update reports no corrections. */
  readonly verdicts?: Verdicts;
}

/** How well the run's models have predicted a visitor's examples before the first training on them. */
export interface Verdicts {
  /** For each example of the shard, whether the prediction was wrong. Null for a new example. */
  readonly wasWrong: readonly (boolean | null)[];
  /** The numbers of all predicted examples and of the wrong ones, including those outside the shard. */
  readonly judged: number;
  readonly corrected: number;
}

/**
 * Add two running totals to the metrics: how many of the visitor's examples a model has predicted (`judged`), and how
 * many of them wrongly (`corrected`). Only an example's first prediction counts, because later models may have been
 * trained on it. `isEstimate` is true for a regression model.
 */
export function withVerdicts(
  metrics: UpdateMetrics,
  { labels, verdicts }: OwnExamples,
  isEstimate: boolean,
): UpdateMetrics {
  if (verdicts === undefined) return metrics;
  const wrong = verdicts.wasWrong.map((earlierVerdict, index) => {
    const isWrongNow = metrics.predictions[index] !== labels[index];
    return earlierVerdict ?? isWrongNow;
  });
  const added = wrong.filter((_, index) => verdicts.wasWrong[index] === null);
  return {
    ...metrics,
    mismatched_images: wrong.filter(Boolean).length,
    judged: verdicts.judged + added.length,
    // An estimate is neither right nor wrong.
    corrected: isEstimate ? 0 : verdicts.corrected + added.filter(Boolean).length,
  };
}

/**
 * Remove everything from the metrics that depends on the person's examples, except how much and how long they were
 * trained on, and a visitor's totals. If they replace a simulated user's examples, `examples` is the number of that
 * user's labelled examples, so that the update keeps the user's weight.
 */
export function withoutExampleData(metrics: UpdateMetrics, task: Task): UpdateMetrics {
  return {
    ...metrics,
    predictions: [],
    examples: task.shard === null ? metrics.examples : task.labels.filter((label) => label !== null).length,
    mismatched_images: 0,
    loss_first: null,
    loss_last: null,
    losses: [],
    own_examples: true,
  };
}
