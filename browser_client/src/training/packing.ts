/** Turns the result of a task into what leaves the device: the encoded update, or the masked one with its seals. */
import { CHUNK_MS, within } from '../objects/stalls';
import type { Terms } from '../privacy/policy';
import type { Task, TaskProtection, TaskSpec, UpdateMetrics } from '../schemas/generated/protocol';
import { encodeSums, encodeSumsForMasks, encodeUpdate, withState } from './encoding';
import { withoutExampleData } from './own_examples';
import type { TaskResult } from './task';

interface Upload {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly metrics: UpdateMetrics;
  readonly seals?: readonly string[];
}

export interface Packing {
  /** Null in a plain run. */
  readonly terms: Terms | null;
  /**
   * Return the upload. `isOwn` is true for examples of the person at this browser, whose predictions and losses stay
   * here.
   */
  pack(result: TaskResult, isOwn: boolean): Promise<Upload>;
}

/**
 * Choose the packing of a task. Throws RefusalError if the helpers' signed terms are invalid or do not fit the task.
 */
export const packingOf = async (task: Task, spec: TaskSpec): Promise<Packing> =>
  spec.protection === null ? plain(task, spec) : masked(task, spec, spec.protection);

const plain = (task: Task, { encoding }: TaskSpec): Packing => ({
  terms: null,
  pack: async ({ delta, sums, state, metrics }, isOwn) => ({
    bytes: sums ? encodeSums(sums) : withState(encodeUpdate(delta, encoding), state),
    metrics: isOwn ? withoutExampleData(metrics, task) : metrics,
  }),
});

async function masked(task: Task, spec: TaskSpec, protection: TaskProtection): Promise<Packing> {
  // Only protected runs load the libraries for signatures and seals.
  const { termsOfTask } = await within(CHUNK_MS, import('../privacy/statements'));
  const terms = termsOfTask(task, spec, protection);
  const { maskSums, maskUpdate } = await within(CHUNK_MS, import('../privacy/masked_upload'));
  // A masked upload never reports predictions or losses openly, so `isOwn` makes no difference.
  const pack: Packing['pack'] = (result) => {
    if (result.sums) return maskSums(encodeSumsForMasks(result.sums), task, terms.helpers);
    return maskUpdate(result, protection.clip_norm, task, terms.helpers);
  };
  return { terms, pack };
}
