/**
 * Trains with ONNX graphs that contain a whole training step, as artifacts/engines/step.py does.
 *
 * The graphs keep no state: a step takes the parameters as an input, and returns new ones.
 */
import type * as Ort from 'onnxruntime-web';
import { WEIGHTS_FILE } from '../schemas/generated/constants';
import type { Manifest, StepSpec } from '../schemas/generated/manifest';
import { checkBase, type Engine, EngineError, type EngineFiles, fileOf, messageOf, runInParts } from './engine';
import { inputShape, sizeOf } from './manifest';
import type { Thinning } from './vit/encoder';

/** Results that stay in GPU memory until the next step. artifacts/graph_names.py describes all inputs and outputs. */
const KEPT_ON_GPU = { new_parameters: 'gpu-buffer', new_state: 'gpu-buffer' } as const;

type Feeds = Record<string, Ort.Tensor>;

/** Frozen layers that something else than onnxruntime-web computes. */
export interface Prefix {
  /** Return the features of one batch. A Vision Transformer keeps one patch in `thinning`. */
  run(inputs: Float32Array, count: number, thinning: Thinning): Promise<Float32Array>;
  release(): Promise<void>;
}

interface Sessions {
  /** Computes the features, the inputs of the trained layers, with the frozen layers. Null if there are none. */
  readonly prefix: Ort.InferenceSession | Prefix | null;
  /** Computes the model's outputs from features and parameters. */
  readonly predict: Ort.InferenceSession;
  /** Computes a training step: the loss, the new parameters and, if the optimizer has one, its new state. */
  readonly step: Ort.InferenceSession;
}

/** Open the graphs in `files`. Throws EngineError if onnxruntime-web cannot open them, or if one is missing. */
export async function openStepEngine(
  ort: typeof Ort,
  provider: 'wasm' | 'webgpu',
  manifest: Manifest,
  files: EngineFiles,
  prefix: Prefix | null = null,
): Promise<Engine> {
  const spec = manifest.step;
  if (spec === null) throw new EngineError('the manifest does not describe a training step');
  // If the model has a separate file of weights, its graphs refer to it as ONNX external data.
  const weights = files.get('weights');
  const options = {
    executionProviders: [provider],
    // Log errors only. onnxruntime-web warns whenever the sizes of tensors are computed on the CPU, where they belong.
    logSeverityLevel: 3 as const,
    externalData: weights === undefined ? [] : [{ path: WEIGHTS_FILE, data: weights }],
  };
  const open = (role: string, more: Ort.InferenceSession.SessionOptions = {}): Promise<Ort.InferenceSession> => {
    return ort.InferenceSession.create(fileOf(files, role), { ...options, ...more }).catch((error: unknown) => {
      throw new EngineError(`onnxruntime-web cannot open ${role}: ${messageOf(error)}`);
    });
  };
  const sessions = {
    prefix: files.has('prefix') ? await open('prefix') : prefix,
    predict: await open('predict'),
    step: await open('step', provider === 'webgpu' ? { preferredOutputLocation: KEPT_ON_GPU } : {}),
  };
  const device = provider === 'webgpu' ? await ort.env.webgpu.device : null;
  return new StepEngine(ort, manifest, spec, sessions, device);
}

class StepEngine implements Engine {
  /**
   * The inputs that all steps share: parameters and learning rate. Some graphs also take the optimizer state, and as
   * `anchor` the parameters from the beginning of the task.
   */
  #feeds: Feeds | null = null;
  /** The number of steps since `begin`, which an optimizer with state takes as an input. */
  #steps = 0;
  /** Set when the GPU is lost. Work on it may then never end. */
  #lost: EngineError | null = null;
  /** Rejects the running call. There is at most one at a time. */
  #failWork: (error: EngineError) => void = () => undefined;

  constructor(
    private readonly ort: typeof Ort,
    private readonly manifest: Manifest,
    private readonly spec: StepSpec,
    private readonly sessions: Sessions,
    device: GPUDevice | null,
  ) {
    void device?.lost.then(({ message }) => {
      this.#lost = new EngineError(`the GPU was lost: ${message || 'the browser gives no reason'}`);
      this.#failWork(this.#lost);
    });
  }

  async begin(base: Float32Array, learningRate: number): Promise<void> {
    const count = this.manifest.trainable_count;
    checkBase(base, this.manifest);
    // Check the rate as a float32, in which an extreme one becomes 0 or infinite.
    const rate = Math.fround(learningRate);
    if (!(rate > 0 && rate < Infinity)) {
      throw new EngineError(`the learning rate ${learningRate} is not a positive finite number`);
    }
    this.#disposeFeeds();
    // `state` is the number of values that the optimizer keeps for each parameter, such as 2 for Adam.
    const { state, anchored } = this.spec;
    this.#steps = 0;
    this.#feeds = {
      parameters: this.#tensor(base, [count]),
      learning_rate: this.#tensor(Float32Array.of(rate), []),
    };
    if (state > 0) this.#feeds.state = this.#tensor(new Float32Array(state * count), [state, count]);
    if (anchored) this.#feeds.anchor = this.#tensor(base, [count]);
  }

  async features(
    inputs: Float32Array<ArrayBuffer>,
    count: number,
    thinning: Thinning = 1,
  ): Promise<Float32Array<ArrayBuffer>> {
    const { prefix } = this.sessions;
    if (prefix === null) return inputs;
    const shape = inputShape(this.manifest.model);
    const isOrtSession = 'inputNames' in prefix;
    return runInParts(this.manifest, inputs, count, this.spec.features, (part, examples) => {
      if (!isOrtSession) return prefix.run(part, examples, thinning);
      return this.#run(prefix, { inputs: this.#tensor(part, [examples, ...shape]) }, 'features');
    });
  }

  async predict(features: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array> {
    const { parameters } = this.#currentFeeds();
    return runInParts(this.manifest, features, count, this.spec.outputs, (part, examples) => {
      const tensor = this.#tensor(part, [examples, ...this.spec.features]);
      return this.#run(this.sessions.predict, { features: tensor, parameters: parameters! }, 'outputs');
    });
  }

  /** Take one step towards these class indices. The last dimension of the outputs is the number of classes. */
  async trainStep(features: Float32Array<ArrayBuffer>, labels: readonly number[]): Promise<number> {
    return this.trainTowards(features, softTargets(labels, this.spec.outputs.at(-1)!, this.manifest.label_smoothing));
  }

  async trainSummed(features: Float32Array<ArrayBuffer>, labels: readonly number[]): Promise<number> {
    const feeds = this.#currentFeeds();
    const rate = feeds.learning_rate!;
    feeds.learning_rate = this.#tensor(Float32Array.of(labels.length * Number(rate.data[0])), []);
    const loss = await this.trainStep(features, labels);
    feeds.learning_rate = rate;
    return loss;
  }

  async trainTowards(features: Float32Array<ArrayBuffer>, targets: Float32Array): Promise<number> {
    const feeds = this.#currentFeeds();
    const { features: shape, outputs, state } = this.spec;
    const count = targets.length / sizeOf(outputs);
    const inputs: Feeds = {
      features: this.#tensor(features, [count, ...shape]),
      targets: this.#tensor(targets, [count, ...outputs]),
    };
    const wanted = ['loss', 'new_parameters'];
    if (state > 0) {
      this.#steps += 1;
      inputs.step = this.#tensor(Float32Array.of(this.#steps), []);
      wanted.push('new_state');
    }
    Object.assign(inputs, feeds);
    const results = await this.#orDeviceLost(this.sessions.step.run(inputs, wanted));
    // The results become the inputs of the next step. Dispose of the old tensors, which can occupy GPU memory.
    for (const name of ['parameters', 'state']) {
      const result = results[`new_${name}`];
      if (result === undefined) continue;
      feeds[name]!.dispose();
      feeds[name] = result;
    }
    return (results.loss!.data as Float32Array)[0]!;
  }

  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    const { parameters } = this.#currentFeeds();
    const values = await this.#orDeviceLost(parameters!.getData());
    return new Float32Array(values as Float32Array);
  }

  async release(): Promise<void> {
    this.#disposeFeeds();
    const { prefix, predict, step } = this.sessions;
    for (const session of [prefix, predict, step]) await session?.release();
  }

  #currentFeeds(): Feeds {
    if (this.#feeds === null) throw new EngineError('no task has started');
    return this.#feeds;
  }

  #disposeFeeds(): void {
    for (const tensor of Object.values(this.#feeds ?? {})) tensor.dispose();
    this.#feeds = null;
  }

  #tensor(values: Float32Array, shape: readonly number[]): Ort.Tensor {
    return new this.ort.Tensor('float32', values, shape);
  }

  /** Run a session on a part of the examples and return one of its results. */
  async #run(session: Ort.InferenceSession, feeds: Feeds, wanted: string): Promise<Float32Array> {
    const results = await this.#orDeviceLost(session.run(feeds, [wanted]));
    return results[wanted]!.data as Float32Array;
  }

  /** Wait for work on the device. Throws EngineError if it fails or the GPU is lost. */
  #orDeviceLost<T>(work: Promise<T>): Promise<T> {
    // Racing each call against `device.lost` would leak: that promise stays pending, and would keep every result alive.
    return new Promise((resolve, reject) => {
      this.#failWork = reject;
      if (this.#lost !== null) reject(this.#lost);
      work.then(resolve, (error: unknown) => reject(new EngineError(`onnxruntime-web failed: ${messageOf(error)}`)));
    });
  }
}

/**
 * Return `classes` target probabilities for each label. Label smoothing e replaces a one-hot target t by
 * ((1 - e) * t) + (e / classes) (Szegedy et al. 2016, arXiv 1512.00567). Throws EngineError for an invalid label.
 * The values are identical to those of `soft_targets` in Python.
 */
export function softTargets(labels: readonly number[], classes: number, smoothing: number): Float32Array<ArrayBuffer> {
  const targets = new Float32Array(labels.length * classes).fill(smoothing / classes);
  for (const [index, label] of labels.entries()) {
    if (!(Number.isInteger(label) && label >= 0 && label < classes)) {
      throw new EngineError(`the label ${label} is not a class from 0 to ${classes - 1}`);
    }
    targets[index * classes + label] = 1 - smoothing + smoothing / classes;
  }
  return targets;
}
