/** Trains one task, in the same steps as agents/core/learning/task.py. */
import { CheckError } from '../schemas/checks';
import { MAX_LOSSES } from '../schemas/generated/constants';
import type { Task, TaskSpec, UpdateMetrics } from '../schemas/generated/protocol';
import type { Engine } from './engine';
import { Features, type FrozenLayers, TrainingSteps, withJoinedRepetitions } from './features';
import type { Shard, TaskType } from './kind';
import { CorrectedSteps, correctsSteps } from './local_steps';
import { selectExamples } from './selection';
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
  /** The update of a run with class sums. `delta` is empty then. */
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
  /** Largest number of values in the model's inputs that are kept. Tests set it. */
  readonly keptValues?: number | undefined;
}

/** Milliseconds without a report after which progress is reported, also before the next step. */
export const REPORT_MS = 1_000;

/**
 * Called with the predictions once they are complete, after each step, and about every second in between. It may throw
 * to abandon the task.
 */
export type OnProgress = (progress: TaskProgress, predictions: readonly number[]) => Promise<void> | void;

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
  const base = state === null || personal.length === 0 ? inputs.base : replaceRanges(inputs.base, state, personal);
  await engine.begin(base, spec.learning_rate);
  const predictions: number[] = [];
  let progress: TaskProgress = {
    phase: 'predict',
    images_seen: 0,
    mismatched_images: 0,
    trained_images: 0,
    loss: null,
    share: 0,
  };
  let reported = started;
  const report = async (changes: Partial<TaskProgress> = {}): Promise<void> => {
    progress = { ...progress, ...changes };
    reported = performance.now();
    await onProgress(progress, predictions);
  };
  const reportIfLate = async (): Promise<void> => {
    if (performance.now() - reported >= REPORT_MS) await report();
  };
  const atOnce = Math.min(taskType.predictBatchSize, inputs.atOnce ?? Infinity);
  const shardFeatures = new Features(engine, inputs.layers ?? null, shard, atOnce, reportIfLate, inputs.keptValues);
  for (let at = 0; at < shard.count; at += atOnce) {
    await reportIfLate();
    const end = Math.min(shard.count, at + atOnce);
    const outputs = await engine.predict(await shardFeatures.compute(at, end), end - at);
    const classes = taskType.predictions(outputs, end - at);
    predictions.push(...classes);
    const { length } = selectExamples(classes, task.labels.slice(at, end), 'mismatched');
    progress = { ...progress, images_seen: end, mismatched_images: progress.mismatched_images + length };
  }
  const mismatched = progress.mismatched_images;
  const chosen = selectExamples(predictions, task.labels, spec.select);
  const predicted = performance.now();
  await report();
  progress = { ...progress, phase: 'train' };

  const epochs = task.epochs ?? spec.epochs;
  const passes = spec.ditto > 0 ? 2 * epochs : epochs;
  const steps = new TrainingSteps(shardFeatures, () => shard.batches(chosen, task, spec), passes > 1);
  const toTrain = chosen.length * (1 + spec.augmentations) * passes;
  const losses: number[] = [];
  let trained = 0;
  const drift = spec.has_control ? difference(control, state, base.length) : null;
  const pull = { strength: spec.proximal, anchor: base };
  const corrected = correctsSteps(spec) ? new CorrectedSteps(engine, spec, base, pull, drift) : null;
  const sums = spec.corrections === 'fast' && spec.ditto === 0 && corrected === null && engine.trainSummed;
  const planned = steps.epochs(epochs);
  for await (const { examples, features, targets } of sums ? withJoinedRepetitions(planned) : planned) {
    const loss = await (sums && examples === 0
      ? engine.trainSummed!(features, targets)
      : (corrected ?? engine).trainStep(features, targets));
    losses.push(loss);
    trained += examples;
    const share = trained / toTrain;
    await report({ trained_images: trained, loss, share });
    if (isOver()) break;
  }
  const final = losses.length === 0 ? base : (corrected?.parameters ?? (await engine.parameters()));
  const delta = difference(final, base, base.length);
  for (const [start, end] of personal) delta.fill(0, start, end);
  const trainEnded = performance.now();

  /** Train the user's own model of Ditto in the same steps. The metrics do not include them. */
  const trainPersonalModel = async (): Promise<Float32Array<ArrayBuffer>> => {
    const start = state ?? base;
    const model = new CorrectedSteps(engine, spec, start, { strength: spec.ditto, anchor: base });
    let [count, repeated] = [0, 0];
    if (losses.length > 0) await engine.begin(start, spec.learning_rate);
    for await (const { examples, features, targets } of steps.epochs(epochs)) {
      // The time limit may have ended the normal training early.
      if (count++ === losses.length) break;
      await model.trainStep(features, targets);
      repeated += examples;
      await report({ share: (trained + repeated) / toTrain });
    }
    return model.parameters;
  };
  return {
    delta,
    state:
      spec.ditto > 0
        ? await trainPersonalModel()
        : newState({ spec, base, final, state, drift, personal, steps: losses.length }),
    metrics: {
      predictions,
      examples: task.labels.filter((label) => label !== null).length,
      mismatched_images: mismatched,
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
  return Array.from({ length: maximum }, (_, at) => values[Math.floor((at * (values.length - 1)) / (maximum - 1))]!);
}
