/**
 * The user state: a control variate (SCAFFOLD), the values of personal parameters (FedPer, Arivazhagan et al. 2019,
 * arXiv 1912.00818) or a personal model (Ditto). It has a value for each trained parameter.
 */
import { CheckError } from '../schemas/checks';
import type { Manifest } from '../schemas/generated/manifest';
import type { TaskSpec } from '../schemas/generated/protocol';
import { sizeOf } from './manifest';

/** Positions of some parameters, as the first one and the one after the last. */
export type Range = readonly [start: number, end: number];

/** Return the positions of the parameters that stay with their user, because their names begin with one of `names`. */
export function personalRanges(tensors: Manifest['trainable'], names: TaskSpec['personal']): readonly Range[] {
  return tensors
    .filter(({ name }) => names.some((start) => name.startsWith(start)))
    .map(({ offset, shape }) => [offset, offset + sizeOf(shape)]);
}

/** View the first `count` float32 values of a file. Throws CheckError, which names it as `where`, if it has fewer. */
export function readVector(bytes: Uint8Array<ArrayBuffer>, count: number, where: string): Float32Array<ArrayBuffer> {
  if (bytes.length < 4 * count) {
    throw new CheckError(`${where}: ${bytes.length} bytes are too few for the model's ${count} parameters`);
  }
  return new Float32Array(bytes.buffer, bytes.byteOffset, count);
}

/** Return a copy of `values` with those of `others` in the ranges. */
export function replaceRanges(
  values: Float32Array,
  others: Float32Array,
  ranges: readonly Range[],
): Float32Array<ArrayBuffer> {
  const replaced = new Float32Array(values);
  for (const [start, end] of ranges) replaced.set(others.subarray(start, end), start);
  return replaced;
}

/** Return `first - second` for each value. Null stands for zeros. */
export function difference(
  first: Float32Array | null,
  second: Float32Array | null,
  count: number,
): Float32Array<ArrayBuffer> {
  const result = first === null ? new Float32Array(count) : first.slice(0, count);
  if (second !== null) {
    for (let index = 0; index < count; index++) result[index]! -= second[index]!;
  }
  return result;
}

/** What the user's new state depends on. */
export interface TrainedTask {
  readonly spec: TaskSpec;
  /** The parameters before and after the training. */
  readonly base: Float32Array;
  readonly final: Float32Array;
  /** The user's state before the task, or null if there is none yet. */
  readonly state: Float32Array | null;
  /** The server's minus the user's control variate, or null if the run has none. */
  readonly drift: Float32Array | null;
  readonly personal: readonly Range[];
  /** Number of training steps. */
  readonly steps: number;
}

/** Return the user's state after a task with control variates or personal parameters, or null for other tasks. */
export function newState(task: TrainedTask): Float32Array<ArrayBuffer> | null {
  const { spec, base, final, state, drift, personal, steps } = task;
  // With personal parameters, the state has their trained values, and zeros elsewhere.
  if (spec.personal.length > 0) return replaceRanges(new Float32Array(base.length), final, personal);
  if (drift === null) return null;
  const control = new Float32Array(base.length);
  // Without a step, the control variate stays as it was.
  if (steps === 0) {
    if (state !== null) control.set(state);
    return control;
  }
  // Option II of SCAFFOLD: new variate = user's variate - server's variate + (base - final) / (steps * learning rate).
  // To get the same bits as Python, each operation is rounded to float32, and `0 - drift` avoids a negative zero.
  const divisor = Math.fround(steps * spec.learning_rate);
  // The last `spec.statistics` parameters are running statistics of batch norms, whose control variates stay 0.
  for (let index = 0; index < control.length - spec.statistics; index++) {
    control[index] = 0 - drift[index]! + Math.fround(Math.fround(base[index]! - final[index]!) / divisor);
  }
  return control;
}
