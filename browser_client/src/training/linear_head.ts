/**
 * Trains the large linear head of a frozen Vision Transformer with onnxruntime-web, as artifacts/engines/linear_head.py
 * does. A step does not write the weights. It only adds "pending" rows, which are applied together at the end of the
 * task. artifacts/engines/head_graphs.py has the graphs and explains them.
 */
import type * as Ort from 'onnxruntime-web';
import { fromBase64 } from '../schemas/bytes';
import { HEAD_APPLY, HEAD_OUTPUTS, HEAD_STEP, MAX_PENDING_ROWS, MIN_HEAD_CLASSES } from '../schemas/generated/head';
import type { Manifest } from '../schemas/generated/manifest';
import { joined, part } from './batch_values';
import type { Engine } from './engine';
import { softTargets } from './step_engine';

type Values = Float32Array<ArrayBuffer>;
type Feeds = Record<string, Ort.Tensor>;
type Sessions = Readonly<Record<'outputs' | 'step' | 'apply', Ort.InferenceSession>>;

/** Return whether the step of a frozen Vision Transformer is plain SGD on a linear head with many classes. */
export function hasLargeLinearHead({ step, optimizer, trainable }: Manifest): boolean {
  if (step === null || step.state > 0) return false;
  if (step.anchored || optimizer.weight_decay > 0 || optimizer.clip_norm !== null) return false;
  const classes = step.outputs[0]!;
  const shapes = trainable.map(({ shape }) => shape);
  const ofHead = [[classes, ...step.features], [classes]];
  return classes >= MIN_HEAD_CLASSES && JSON.stringify(shapes) === JSON.stringify(ofHead);
}

/** Return an engine that trains the head itself. It leaves the frozen layers to `model`, which it also releases. */
export async function openLinearHead(ort: typeof Ort, manifest: Manifest, model: Engine): Promise<Engine> {
  const open = (graph: string) => ort.InferenceSession.create(fromBase64(graph), { executionProviders: ['wasm'] });
  const sessions = { outputs: await open(HEAD_OUTPUTS), step: await open(HEAD_STEP), apply: await open(HEAD_APPLY) };
  return new LinearHead(ort, manifest, model, sessions);
}

class LinearHead implements Engine {
  readonly #classes: number;
  readonly #width: number;
  #rate = 0;
  /** The parameters without the pending rows. */
  #base: Float32Array = new Float32Array();
  #pendingFeatures = new Float32Array();
  #pendingChanges = new Float32Array();

  constructor(
    private readonly ort: typeof Ort,
    private readonly manifest: Manifest,
    private readonly model: Engine,
    private readonly sessions: Sessions,
  ) {
    this.#classes = manifest.step!.outputs[0]!;
    this.#width = manifest.step!.features[0]!;
  }

  async begin(base: Float32Array, learningRate: number): Promise<void> {
    // This checks both arguments.
    await this.model.begin(base, learningRate);
    this.#rate = Math.fround(learningRate);
    this.#startFrom(base);
  }

  features(...inputs: Parameters<Engine['features']>): Promise<Values> {
    return this.model.features(...inputs);
  }

  async predict(features: Values): Promise<Float32Array> {
    const feeds = { ...this.#head(), features: this.#matrix(features, this.#width) };
    const { outputs } = await this.sessions.outputs.run(feeds);
    return outputs!.data as Values;
  }

  trainStep(features: Values, labels: readonly number[]): Promise<number> {
    return this.#step(features, labels, this.#rate);
  }

  trainSummed(features: Values, labels: readonly number[]): Promise<number> {
    return this.#step(features, labels, labels.length * this.#rate);
  }

  async parameters(): Promise<Values> {
    const { parameters } = await this.sessions.apply.run(this.#head());
    return parameters!.data as Values;
  }

  async release(): Promise<void> {
    for (const session of [this.model, ...Object.values(this.sessions)]) await session.release();
  }

  #startFrom(base: Float32Array): void {
    this.#base = base;
    // A row of zeros changes nothing, and spares onnxruntime-web the products of empty matrices.
    this.#pendingFeatures = new Float32Array(this.#width);
    this.#pendingChanges = new Float32Array(this.#classes);
  }

  /** Add a step to the pending rows, and return the loss before it. */
  async #step(batch: Values, labels: readonly number[], rate: number): Promise<number> {
    const pendingRows = this.#pendingFeatures.length / this.#width - 1;
    if (pendingRows > MAX_PENDING_ROWS) this.#startFrom(await this.parameters());
    const ofLabels = softTargets(labels, this.#classes, this.manifest.label_smoothing);
    const { features, targets } = mergeDuplicates(batch, ofLabels, labels.length);
    const { loss, changes } = await this.sessions.step.run({
      ...this.#head(),
      features: this.#matrix(features, this.#width),
      targets: this.#matrix(targets, this.#classes),
      learning_rate: new this.ort.Tensor('float32', [rate], []),
    });
    this.#pendingFeatures = joined([this.#pendingFeatures, features]);
    this.#pendingChanges = joined([this.#pendingChanges, changes!.data as Values]);
    return (loss!.data as Values)[0]!;
  }

  /** Return the inputs that all graphs take. */
  #head(): Feeds {
    return {
      weights: this.#matrix(this.#base.subarray(0, -this.#classes), this.#width),
      bias: new this.ort.Tensor('float32', this.#base.subarray(-this.#classes)),
      pending_features: this.#matrix(this.#pendingFeatures, this.#width),
      pending_changes: this.#matrix(this.#pendingChanges, this.#classes),
    };
  }

  #matrix(values: Float32Array, columns: number): Ort.Tensor {
    return new this.ort.Tensor('float32', values, [values.length / columns, columns]);
  }
}

/**
 * Replace consecutive examples with the same features by one with the sum of their targets, which gives the same step.
 * A fast correction has its image once for each copy.
 */
function mergeDuplicates(features: Values, targets: Values, count: number): { features: Values; targets: Values } {
  const distinct: Values[] = [];
  const sums: Values[] = [];
  for (let index = 0; index < count; index++) {
    const example = part(features, count, index);
    const target = part(targets, count, index);
    const isDuplicate = distinct.at(-1)?.every((value, position) => value === example[position]);
    if (isDuplicate) {
      const sum = sums.at(-1)!;
      for (let label = 0; label < sum.length; label++) sum[label]! += target[label]!;
    } else {
      distinct.push(example);
      sums.push(target.slice());
    }
  }
  return { features: joined(distinct), targets: joined(sums) };
}
