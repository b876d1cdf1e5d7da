/** Turns the options of `Model.fit` into a checked schedule, which says which examples train in which step. */
import { mix } from '../../training/random';
import { inParts, shuffledBatches } from '../../training/selection';
import type { Labelled } from './messages';
import { integerOption } from './options';
import { InputError } from './problems';

export interface FitRequest {
  readonly training: Labelled;
  /** The share of the training examples to hold out, or separate examples to validate on. */
  readonly validation?: number | Labelled | undefined;
  readonly epochs?: number | undefined;
  readonly batchSize?: number | undefined;
  readonly learningRate?: number | undefined;
  readonly shuffle?: boolean | undefined;
  readonly seed?: number | undefined;
}

export interface FitSchedule {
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
const DEFAULT_BATCH = 32;

export const isLabelled = (value: unknown): value is Labelled =>
  ['examples', 'labels'].every((name) => Array.isArray(Object(value)[name]));

/**
 * Schedule a call of `fit`. Throws InputError. `modelRate` is the model's default learning rate.
 *
 * `earlierEpochs` counts the epochs of earlier calls. Unless the page gives a seed, it advances the shuffling, so that
 * repeated calls with one epoch each do not all train in the same order.
 */
export function scheduleFit(request: FitRequest, modelRate: number, earlierEpochs: number): FitSchedule {
  const learningRate = request.learningRate ?? modelRate;
  const shuffle = request.shuffle ?? true;
  if (typeof shuffle !== 'boolean') throw new InputError('options', '`shuffle` must be true or false');
  const seed = integerOption('seed', request.seed ?? 0, 0, 2 ** 32 - 1);
  if (!isPositiveFloat32(learningRate)) throw new InputError('options', '`learningRate` must be a positive number');

  const all = request.training.examples.map((_, index) => index);
  const heldOut = holdOut(all, request.validation, seed);
  const isHeldOut = new Set(heldOut);
  const trained = all.filter((index) => !isHeldOut.has(index));
  const wantedBatchSize = integerOption('batchSize', request.batchSize ?? DEFAULT_BATCH, 1, MAX_BATCH);
  const batchSize = Math.min(wantedBatchSize, trained.length);

  const hasSeed = request.seed !== undefined && request.seed !== null;
  // Each epoch shuffles with the next 32-bit seed. `mix` is a hash, so that neighbouring seeds do not share orders.
  const firstSeed = mix(seed) + 1 + (hasSeed ? 0 : earlierEpochs);
  return {
    epochs: integerOption('epochs', request.epochs ?? 1, 1, MAX_EPOCHS),
    batchSize,
    learningRate,
    trained,
    heldOut,
    batches(epoch) {
      if (!shuffle) return inParts(trained, batchSize);
      return shuffledBatches(trained, batchSize, (firstSeed + epoch) >>> 0);
    },
  };
}

function isPositiveFloat32(value: unknown): boolean {
  if (typeof value !== 'number') return false;
  const rounded = Math.fround(value);
  return rounded > 0 && rounded < Infinity;
}

/**
 * Return the indices to hold out: at least one if `validation` is a positive share, and else none. Throws InputError.
 */
function holdOut(all: readonly number[], validation: FitRequest['validation'], seed: number): number[] {
  if (isLabelled(validation)) return [];
  const share = validation ?? 0;
  if (typeof share !== 'number' || !(share >= 0 && share < 1)) {
    throw new InputError('options', '`validation` must be a share below 1, or [examples, labels]');
  }
  if (share === 0) return [];
  const count = Math.max(1, Math.round(share * all.length));
  if (count >= all.length) {
    throw new InputError(
      'options',
      '`validation` leaves no example to train on',
      'Hold out less, or give more examples.',
    );
  }
  // The first shuffled batch of this size is a random sample.
  return shuffledBatches(all, count, seed)[0]!;
}
