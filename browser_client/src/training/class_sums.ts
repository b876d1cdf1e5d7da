/**
 * Does a task of a run with class sums. fedbus/class_sums has the method, and docs/reference/protocol.md the order
 * of the values.
 */
import { CheckError } from '../schemas/checks';
import { WHOLE_WEIGHT } from '../schemas/generated/constants';
import type { Task } from '../schemas/generated/protocol';
import type { Engine } from './engine';
import { Features } from './features';
import type { TaskType } from './kind';
import { selectExamples } from './selection';
import type { OnProgress, TaskInputs, TaskResult } from './task';

/** Pairs of a class and of one example's weight in it. */
type Weights = Task['weights'][number];

/** Sums over examples. An example's direction is its feature vector, scaled to length 1. */
export class ClassSums {
  /** The update. The other arrays are its parts, in this order. */
  readonly values: Float64Array;
  /** The number of examples of each class. */
  readonly #counts: Float64Array;
  /** For each class, the sum of its examples' directions, with `width` values. */
  readonly #directions: Float64Array;
  /** One value: the sum of the inputs' lengths before the scaling. */
  readonly #length: Float64Array;
  /** The upper triangle of the directions' Gram matrix, row by row. The server asks for it by a larger `size`. */
  readonly #gram: Float64Array;

  /** Throws CheckError unless an update of `size` values fits a head with this many classes and inputs. */
  constructor(
    size: number,
    classes: number,
    private readonly width: number,
  ) {
    const lengthAt = classes + classes * width;
    const gramAt = lengthAt + 1;
    const gramSize = (width * (width + 1)) / 2;
    if (size !== gramAt && size !== gramAt + gramSize) {
      throw new CheckError(`spec: ${size} sums do not fit a head with ${classes} classes and ${width} inputs`);
    }
    this.values = new Float64Array(size);
    this.#counts = this.values.subarray(0, classes);
    this.#directions = this.values.subarray(classes, lengthAt);
    this.#length = this.values.subarray(lengthAt, gramAt);
    this.#gram = this.values.subarray(gramAt);
  }

  get hasGram(): boolean {
    return this.#gram.length > 0;
  }

  /** Add one example to its classes. Throws CheckError if the head lacks one of them. */
  add(features: Float32Array, weights: Weights): void {
    const length = Math.sqrt(features.reduce((sum, value) => sum + value * value, 0));
    const direction = Float64Array.from(features, (value) => (length === 0 ? 0 : value / length));
    let total = 0;
    for (const [label, weight] of weights) {
      if (this.#counts[label] === undefined) throw new CheckError(`task: the model has no class ${label}`);
      const share = weight / WHOLE_WEIGHT;
      total += share;
      this.#counts[label] += share;
      const ofClass = this.#directions.subarray(label * this.width);
      for (let index = 0; index < this.width; index++) ofClass[index]! += share * direction[index]!;
    }
    this.#length[0]! += total * length;
    if (this.hasGram) this.#addProducts(direction, total);
  }

  /** Add the outer product of a direction with itself to the Gram matrix, `share` times. */
  #addProducts(direction: Float64Array, share: number): void {
    const gram = this.#gram;
    let offset = 0;
    for (let row = 0; row < direction.length; row++) {
      const factor = share * direction[row]!;
      for (let column = row; column < direction.length; column++) gram[offset++]! += factor * direction[column]!;
    }
  }
}

/** Predict all examples, and sum up the labelled ones. Throws CheckError if task, examples and model do not fit. */
export async function sumClasses(
  inputs: TaskInputs,
  taskType: TaskType,
  engine: Engine,
  onProgress: OnProgress,
): Promise<TaskResult> {
  const { task, spec, shard } = inputs;
  if (shard.count !== task.labels.length || shard.count === 0) {
    throw new CheckError(`task: ${task.labels.length} labels for ${shard.count} examples`);
  }
  const started = performance.now();
  // This loads the round's parameters. The learning rate is required, but no step is taken.
  await engine.begin(inputs.base, spec.learning_rate);
  const atOnce = Math.min(taskType.predictBatchSize, inputs.atOnce ?? Infinity);
  // The last argument would pause between parts of augmented copies, which this task does not make.
  const encoder = new Features(engine, inputs.layers ?? null, shard, atOnce, async () => undefined);
  const predictions: number[] = [];
  const counts = { mismatched_images: 0, trained_images: 0 };
  let sums: ClassSums | undefined;
  for (let start = 0; start < shard.count; start += atOnce) {
    const labels = task.labels.slice(start, start + atOnce);
    const end = start + labels.length;
    const features = await encoder.compute(start, end);
    const outputs = await engine.predict(features, labels.length);
    const width = features.length / labels.length;
    // Only the first batch reveals the numbers of classes and features.
    sums ??= emptySums(inputs, outputs.length / labels.length, width);
    for (const [index, label] of labels.entries()) {
      if (label === null) continue;
      const weights = task.weights[start + index] ?? [[label, WHOLE_WEIGHT]];
      sums.add(features.subarray(index * width, (index + 1) * width), weights);
      counts.trained_images += 1;
    }
    const predicted = taskType.predictions(outputs, labels.length);
    predictions.push(...predicted);
    counts.mismatched_images += selectExamples(predicted, labels, 'mismatched').length;
    const share = end / shard.count;
    await onProgress({ phase: 'predict', images_seen: end, ...counts, loss: null, share }, predictions);
  }
  return {
    // The sums replace the change of the parameters, and the run keeps no state for the user.
    delta: new Float32Array(0),
    sums: sums!.values,
    state: null,
    metrics: {
      predictions,
      examples: counts.trained_images,
      ...counts,
      predict_s: (performance.now() - started) / 1000,
      platform: 'browser',
    },
  };
}

/**
 * Return sums of the size that the round asks for (`spec.sums`). Throws CheckError if this client must not send them.
 */
function emptySums({ task, spec }: TaskInputs, classes: number, width: number): ClassSums {
  const sums = new ClassSums(spec.sums, classes, width);
  // A task without a shard is a place, to which a visitor brings a few private examples. From the Gram matrix of so
  // few, the server could recover single examples, even if it sees only the sum of a round's updates.
  if (sums.hasGram && task.shard === null) throw new CheckError('spec: a visitor sends no Gram matrix');
  return sums;
}
