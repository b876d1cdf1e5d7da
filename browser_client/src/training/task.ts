/** Trains one task in the same steps as agents/core/learning/task.py. */
import { CheckError } from '../schemas/checks';
import { MAX_LOSSES, NOT_PREDICTED, SHORTCUTS } from '../schemas/generated/constants';
import type { Task, TaskSpec, UpdateMetrics } from '../schemas/generated/protocol';
import type { Engine } from './engine';
import { Features } from './features';
import type { FrozenLayers } from './frozen_layers';
import type { Shard, TaskType } from './kind';
import { CorrectedSteps, correctsSteps } from './local_steps';
import { inParts, selectExamples } from './selection';
import { TrainingSteps, withJoinedRepetitions } from './steps';
import { difference, newState, type Range, replaceRanges } from './user_state';

/**
 * Progress of a task. `loss` is the loss of the latest step, and `share` the completed part of the training. The fields
 * with `images` count examples of any type, and `mismatched_images` counts the misclassified ones.
 */
export interface TaskProgress {
  readonly phase: 'predict' | 'train';
  readonly images_seen: number;
  readonly mismatched_images: number;
  readonly trained_images: number;
  readonly loss: number | null;
  readonly share: number;
}

/**
 * The result of a task. `delta` is the trained minus the base parameters. `state` is the user's new state, or null if the
 * run keeps none.
 */
export interface TaskResult {
  readonly delta: Float32Array<ArrayBuffer>;
  /** In a run with class sums, these are the update, and `delta` is empty. `runTask` never sets them. */
  readonly sums?: Float64Array;
  readonly state: Float32Array<ArrayBuffer> | null;
  readonly metrics: UpdateMetrics;
}

export interface TaskInputs {
  readonly task: Task;
  readonly spec: TaskSpec;
  readonly shard: Shard;
  /** The parameters of the round's model. */
  readonly base: Float32Array;
  /** The user's state after their previous task. Null if there is none. */
  readonly state?: Float32Array | null;
  /** The server's control variate. Null means zeros. */
  readonly control?: Float32Array | null;
  /** The positions of the user's personal parameters. */
  readonly personal?: readonly Range[];
  /** The model's frozen layers, which reuse earlier results. Without them, the engine computes everything. */
  readonly layers?: FrozenLayers | null;
  /** Largest number of examples to process between two reports of progress. By default, the task type's limit. */
  readonly atOnce?: number;
  /** Most values of the model's inputs that stay in memory from the prediction for the training. Tests set it. */
  readonly keptValues?: number | undefined;
}

/** Milliseconds without a report after which progress is reported, also before the next step. */
export const REPORT_MS = 1_000;

/**
 * Called with the predictions once they are complete, after each step, and about every second in between. It may throw
 * to abandon the task.
 */
export type OnProgress = (progress: TaskProgress, predictions: readonly number[]) => Promise<void> | void;

/** Holds the progress of one task, and passes it to `onProgress`. */
class Reporter {
  readonly predictions: number[] = [];
  progress: TaskProgress = {
    phase: 'predict',
    images_seen: 0,
    mismatched_images: 0,
    trained_images: 0,
    loss: null,
    share: 0,
  };

  constructor(
    private readonly onProgress: OnProgress,
    private reportedAt: number,
  ) {}

  /** Change the progress without reporting it yet. */
  note(changes: Partial<TaskProgress>): void {
    this.progress = { ...this.progress, ...changes };
  }

  async report(changes: Partial<TaskProgress> = {}): Promise<void> {
    this.note(changes);
    this.reportedAt = performance.now();
    await this.onProgress(this.progress, this.predictions);
  }

  readonly reportIfLate = async (): Promise<void> => {
    if (performance.now() - this.reportedAt >= REPORT_MS) await this.report();
  };
}

/** Predict the examples into `reporter.predictions`. Return their features, which the training reuses. */
async function predictAll(
  inputs: TaskInputs,
  taskType: TaskType,
  engine: Engine,
  reporter: Reporter,
): Promise<Features> {
  const { task, spec, shard, layers = null, keptValues } = inputs;
  const atOnce = Math.min(taskType.predictBatchSize, inputs.atOnce ?? Infinity);
  const features = new Features(engine, layers, shard, atOnce, reporter.reportIfLate, keptValues);
  const { predictions } = reporter;
  const skipUpTo = (end: number): void => {
    while (predictions.length < end) predictions.push(NOT_PREDICTED);
  };
  const needed = spec.skips_unlabelled ? selectExamples([], task.labels, 'all') : [...task.labels.keys()];
  let mismatched = 0;
  for (const indices of inParts(needed, atOnce)) {
    await reporter.reportIfLate();
    const outputs = await engine.predict(await features.computeAt(indices), indices.length);
    const classes = taskType.predictions(outputs, indices.length);
    for (const [position, index] of indices.entries()) {
      skipUpTo(index);
      predictions.push(classes[position]!);
    }
    const labels = indices.map((index) => task.labels[index] ?? null);
    mismatched += selectExamples(classes, labels, 'mismatched').length;
    reporter.note({ images_seen: predictions.length, mismatched_images: mismatched });
  }
  skipUpTo(shard.count);
  reporter.note({ images_seen: shard.count });
  return features;
}

/**
 * Predict all examples. Then train for the task's epochs on those that the spec selects.
 * `isOver` is called after each step. If it returns true, the result is what has been trained so far. Throws CheckError
 * if the numbers of examples and labels differ.
 */
export async function runTask(
  inputs: TaskInputs,
  taskType: TaskType,
  engine: Engine,
  onProgress: OnProgress,
  isOver: () => boolean = () => false,
): Promise<TaskResult> {
  const { task, spec, shard, state = null, control = null, personal = [] } = inputs;
  if (shard.count !== task.labels.length) {
    throw new CheckError(`task: ${task.labels.length} labels for ${shard.count} examples`);
  }
  const started = performance.now();
  const reporter = new Reporter(onProgress, started);

  // 1. Predict with the round's model, in which the user's personal parameters replace the shared ones.
  const hasPersonalValues = state !== null && personal.length > 0;
  const base = hasPersonalValues ? replaceRanges(inputs.base, state, personal) : inputs.base;
  await engine.begin(base, spec.learning_rate);
  const shardFeatures = await predictAll(inputs, taskType, engine, reporter);
  const { predictions } = reporter;
  const chosen = selectExamples(predictions, task.labels, spec.select);
  const predicted = performance.now();
  await reporter.report();
  reporter.note({ phase: 'train' });

  // 2. Lay out the steps. Ditto (with a strength above 0) goes through them a second time, for the user's personal model.
  const epochs = task.epochs ?? spec.epochs;
  const passes = spec.ditto > 0 ? 2 * epochs : epochs;
  const areStepsReused = passes > 1;
  const steps = new TrainingSteps(shardFeatures, () => shard.batches(chosen, task, spec), areStepsReused);
  // This total is only for the progress. Each chosen example comes with `augmentations` altered copies.
  const toTrain = chosen.length * (1 + spec.augmentations) * passes;
  const drift = spec.has_control ? difference(control, state, base.length) : null;
  // FedProx pulls the parameters towards the round's model.
  const pull = { strength: spec.proximal, anchor: base };
  // `CorrectedSteps` holds the current parameters itself.
  const corrected = correctsSteps(spec) ? new CorrectedSteps(engine, spec, base, pull, drift) : null;
  const hasPlainSteps = spec.ditto === 0 && corrected === null;
  // After the misclassified examples, a task may rehearse those that the model gets right, so that it forgets less.
  // Such a step is a repetition, and counts no examples as trained. The setting `corrections`, which is unrelated
  // to `CorrectedSteps`, can join consecutive repetitions. `trainSummed` takes them in a step with the weight of all.
  const mayJoin = SHORTCUTS[spec.corrections].joins_repetitions && hasPlainSteps;
  const joinsRepetitions = mayJoin && engine.trainSummed !== undefined;
  const batches = joinsRepetitions ? withJoinedRepetitions(steps.epochs(epochs)) : steps.epochs(epochs);

  // 3. Train.
  const trainer = corrected ?? engine;
  const losses: number[] = [];
  let trained = 0;
  for await (const { examples: countedExamples, features, targets } of batches) {
    // A repetition is recognised only by its count of 0 examples.
    const isJoined = joinsRepetitions && countedExamples === 0;
    const loss = isJoined ? await engine.trainSummed!(features, targets) : await trainer.trainStep(features, targets);
    losses.push(loss);
    trained += countedExamples;
    await reporter.report({ trained_images: trained, loss, share: trained / toTrain });
    if (isOver()) break;
  }

  // 4. Take the update. Personal parameters are no part of it.
  let final = base;
  if (losses.length > 0) final = corrected ? corrected.parameters : await engine.parameters();
  const delta = difference(final, base, base.length);
  for (const [start, end] of personal) delta.fill(0, start, end);
  const trainEnded = performance.now();

  // 5. Compute the user's new state. With Ditto it is a personal model, whose steps the metrics do not include.
  const trainPersonalModel = async (): Promise<Float32Array<ArrayBuffer>> => {
    const start = state ?? base;
    const model = new CorrectedSteps(engine, spec, start, { strength: spec.ditto, anchor: base });
    let personalSteps = 0;
    let personalExamples = 0;
    if (losses.length > 0) await engine.begin(start, spec.learning_rate);
    for await (const { examples: countedExamples, features, targets } of steps.epochs(epochs)) {
      // Take only as many steps as the shared model got, because `isOver` may have ended its training early.
      if (personalSteps === losses.length) break;
      personalSteps += 1;
      await model.trainStep(features, targets);
      personalExamples += countedExamples;
      await reporter.report({ share: (trained + personalExamples) / toTrain });
    }
    return model.parameters;
  };
  const outcome = { spec, base, final, state, drift, personal, steps: losses.length };
  const nextState = spec.ditto > 0 ? await trainPersonalModel() : newState(outcome);

  return {
    delta,
    state: nextState,
    metrics: {
      predictions,
      examples: task.labels.filter((label) => label !== null).length,
      mismatched_images: reporter.progress.mismatched_images,
      trained_images: trained,
      loss_first: losses[0] ?? null,
      loss_last: losses.at(-1) ?? null,
      losses: sampleEvenly(losses, MAX_LOSSES).map((loss) => (Number.isFinite(loss) ? loss : null)),
      predict_s: (predicted - started) / 1000,
      train_s: (trainEnded - predicted) / 1000,
      platform: 'browser',
    },
  };
}

/** Return all values, or `maximum` of them, evenly spaced from the first to the last. */
function sampleEvenly<T>(values: readonly T[], maximum: number): readonly T[] {
  if (values.length <= maximum) return values;
  return Array.from(
    { length: maximum },
    (_, index) => values[Math.floor((index * (values.length - 1)) / (maximum - 1))]!,
  );
}
