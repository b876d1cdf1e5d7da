/** Checks the options of `fit`, and decides which examples train in which step. */
import { mix } from '../../training/augment';
import { inParts, shuffledBatches } from '../../training/selection';
import type { Labelled } from './messages';
import { integerOption } from './options';
import { InputError } from './problems';

export interface FitRequest {
  readonly training: Labelled;
  readonly validation?: number | Labelled | undefined;
  readonly epochs?: number | undefined;
  readonly batchSize?: number | undefined;
  readonly learningRate?: number | undefined;
  readonly shuffle?: boolean | undefined;
  readonly seed?: number | undefined;
}

export interface FitPlan {
  readonly epochs: number;
  readonly batchSize: number;
  readonly learningRate: number;
  /** The indices of the examples that train, and of those that are held out. */
  readonly trained: readonly number[];
  readonly heldOut: readonly number[];
  /** Return the batches of an epoch, which counts from 0. */
  batches(epoch: number): number[][];
}

const MAX_EPOCHS = 1_000_000;
const MAX_BATCH = 1_000_000;

export const isLabelled = (value: unknown): value is Labelled =>
  ['examples', 'labels'].every((name) => Array.isArray(Object(value)[name]));

/**
 * Plan a call of `fit`. Without a seed, the orders continue after the `earlierEpochs` of other calls, so that calls with
 * one epoch each do not repeat one order. Throws InputError.
 */
export function planFit(request: FitRequest, modelRate: number, earlierEpochs: number): FitPlan {
  const { validation } = request;
  const learningRate = request.learningRate ?? modelRate;
  const shuffle = request.shuffle ?? true;
  if (typeof shuffle !== 'boolean') throw new InputError('options', '`shuffle` must be true or false');
  const seed = integerOption('seed', request.seed ?? 0, 0, 2 ** 32 - 1);
  if (typeof learningRate !== 'number' || !(Math.fround(learningRate) > 0 && Math.fround(learningRate) < Infinity)) {
    throw new InputError('options', '`learningRate` must be a positive number');
  }
  const share = isLabelled(validation) ? 0 : (validation ?? 0);
  if (typeof share !== 'number' || !(share >= 0 && share < 1)) {
    throw new InputError('options', '`validation` must be a share below 1, or [examples, labels]');
  }
  const all = request.training.examples.map((_, at) => at);
  const count = share > 0 ? Math.max(1, Math.round(share * all.length)) : 0;
  if (count > 0 && count >= all.length) {
    throw new InputError(
      'options',
      '`validation` leaves no example to train on',
      'Hold out less, or give more examples.',
    );
  }
  const heldOut = count > 0 ? shuffledBatches(all, count, seed)[0]! : [];
  const isHeldOut = new Set(heldOut);
  const trained = all.filter((at) => !isHeldOut.has(at));
  const batchSize = Math.min(integerOption('batchSize', request.batchSize ?? 32, 1, MAX_BATCH), trained.length);
  const first = mix(seed) + 1 + ((request.seed ?? null) === null ? earlierEpochs : 0);
  return {
    epochs: integerOption('epochs', request.epochs ?? 1, 1, MAX_EPOCHS),
    batchSize,
    learningRate,
    trained,
    heldOut,
    batches: (epoch) =>
      shuffle ? shuffledBatches(trained, batchSize, (first + epoch) >>> 0) : inParts(trained, batchSize),
  };
}
