/** The engine `ort-training`: training sessions of onnxruntime-web 1.19, in WebAssembly on the CPU. */
import type * as Ort from 'onnxruntime-web-training/training';
import { ORT_TRAINING } from '../../schemas/generated/constants';
import type { Manifest } from '../../schemas/generated/manifest';
import { type Engine, EngineError, type EngineFiles, type EngineMaker } from '../engine';
import { withLearningRate } from '../learning_rate';
import { forwardBatch, inputShape } from '../manifest';
import { loadBinary, wasmLabel } from '../ort_binary';
import { measureGflops } from '../speed';

const BINARY = 'ort-training-wasm-simd-threaded';

export const ENGINE: EngineMaker = {
  opens: ORT_TRAINING,
  preference: 0,
  whyNot: () => Promise.resolve('WebAssembly' in globalThis ? null : 'this browser has no WebAssembly'),
  async label({ threads }) {
    return wasmLabel((await runtime()).env, threads);
  },
  async measure(options) {
    const ort = await runtime();
    await loadBinary(ort.env, BINARY, options);
    const speed = await measureGflops(ort, (model) =>
      ort.InferenceSession.create(model, { executionProviders: ['wasm'] }),
    );
    return { speed, cpuSpeed: null };
  },
  async open(manifest, files, options) {
    const ort = await runtime();
    await loadBinary(ort.env, BINARY, options);
    const prefix = files.get('prefix_model');
    return new OrtTraining(ort, manifest, files, prefix === undefined ? null : await openPrefix(ort, prefix));
  },
};

/** Load the JavaScript of onnxruntime-web. Its large WebAssembly binary is loaded separately. */
function runtime(): Promise<typeof Ort> {
  return import('onnxruntime-web-training/training');
}

/** `prefix` computes the frozen layers. It is null if the artifacts do not have them as a separate model. */
class OrtTraining implements Engine {
  #session: Ort.TrainingSession | null = null;
  #learningRate = NaN;
  #hasOptimizerState = false;
  /** False after a step, until `parameters` has found all parameters finite. */
  #isFinite = true;

  constructor(
    private readonly ort: typeof Ort,
    private readonly manifest: Manifest,
    private readonly files: EngineFiles,
    private readonly prefix: Ort.InferenceSession | null,
  ) {}

  async begin(base: Float32Array, learningRate: number): Promise<void> {
    const { manifest } = this;
    if (base.length !== manifest.trainable_count) {
      throw new EngineError(
        `the base model has ${base.length} parameters, the artifacts train ${manifest.trainable_count}`,
      );
    }
    // A session can neither change its learning rate nor reset the optimizer. And once a gradient was NaN or infinite,
    // it stays in the session's buffers. Only a new session helps.
    if (this.#hasOptimizerState || !this.#isFinite || learningRate !== this.#learningRate) await this.#close();
    this.#session ??= await this.#open(learningRate);
    this.#learningRate = learningRate;
    this.#hasOptimizerState = false;
    this.#isFinite = true;
    await this.#session.loadParametersBuffer(new Uint8Array(base.buffer, base.byteOffset, base.byteLength), true);
  }

  async features(inputs: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array<ArrayBuffer>> {
    const { manifest } = this;
    if (this.prefix === null || manifest.prefix === null) return inputs;
    const { input, output, shape } = manifest.prefix;
    const size = inputs.length / count;
    const all = new Float32Array(count * shape.reduce((product, extent) => product * extent, 1));
    const step = forwardBatch(manifest);
    for (let at = 0; at < count; at += step) {
      const images = Math.min(step, count - at);
      const part = inputs.subarray(at * size, (at + images) * size);
      const results = await this.prefix.run({
        [input]: new this.ort.Tensor('float32', part, [images, ...inputShape(manifest.model)]),
      });
      all.set(results[output]!.data as Float32Array, (at * all.length) / count);
    }
    return all;
  }

  async predict(features: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array> {
    const session = this.#currentSession();
    const logits = new Float32Array(count * this.manifest.model.classes.length);
    const size = features.length / count;
    const step = forwardBatch(this.manifest);
    for (let at = 0; at < count; at += step) {
      const images = Math.min(step, count - at);
      const feeds = this.#feeds(features.subarray(at * size, (at + images) * size), new BigInt64Array(images));
      // The results have the output names of the training model. All outputs must be requested.
      const results = await session.runEvalStep(feeds);
      logits.set(results[session.trainingOutputNames[1]!]!.data as Float32Array, (at * logits.length) / count);
    }
    return logits;
  }

  async trainStep(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number> {
    const session = this.#currentSession();
    this.#hasOptimizerState = !this.manifest.optimizer.stateless;
    this.#isFinite = false;
    const results = await session.runTrainStep(this.#feeds(features, BigInt64Array.from(targets, BigInt)));
    await session.runOptimizerStep();
    await session.lazyResetGrad();
    return (results[session.trainingOutputNames[0]!]!.data as Float32Array)[0]!;
  }

  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    const value = (await this.#currentSession().getContiguousParameters(true)) as Ort.Tensor;
    const parameters = Float32Array.from(value.data as Float32Array);
    this.#isFinite = parameters.every(Number.isFinite);
    return parameters;
  }

  async release(): Promise<void> {
    await this.#close();
    await this.prefix?.release();
  }

  #currentSession(): Ort.TrainingSession {
    if (this.#session === null) throw new EngineError('no task has started');
    return this.#session;
  }

  #feeds(features: Float32Array, labels: BigInt64Array): Record<string, Ort.Tensor> {
    const { manifest, ort } = this;
    const split = this.prefix === null ? null : manifest.prefix;
    const shape = split === null ? inputShape(manifest.model) : split.shape;
    return {
      [split?.output ?? manifest.inputs[0]!]: new ort.Tensor('float32', features, [labels.length, ...shape]),
      [manifest.inputs[1]!]: new ort.Tensor('int64', labels, [labels.length]),
    };
  }

  async #open(learningRate: number): Promise<Ort.TrainingSession> {
    const { manifest } = this;
    // If the frozen layers are a separate model, the `suffix_` files contain only the layers after them.
    const part = this.prefix === null ? '' : 'suffix_';
    const initializer = manifest.optimizer.learning_rate_initializer;
    const session = await this.ort.TrainingSession.create({
      checkpointState: this.#file(`${part}checkpoint`),
      trainModel: this.#file(`${part}training_model`),
      evalModel: this.#file(`${part}eval_model`),
      optimizerModel: withLearningRate(this.#file('optimizer_model'), initializer, learningRate),
    }).catch((error: unknown) => {
      // onnxruntime-web throws bare numbers for artifacts that it cannot open.
      throw new EngineError(`onnxruntime-web cannot open the artifacts: ${String(error)}`);
    });
    const count = await session.getParametersSize(true);
    if (count !== manifest.trainable_count) {
      await session.release();
      throw new EngineError(
        `the artifacts train ${count} parameters, their manifest lists ${manifest.trainable_count}`,
      );
    }
    return session;
  }

  #file(role: string): Uint8Array<ArrayBuffer> {
    const file = this.files.get(role);
    if (file === undefined) throw new EngineError(`the file for ${role} is missing`);
    return file;
  }

  async #close(): Promise<void> {
    const session = this.#session;
    this.#session = null;
    await session?.release();
  }
}

function openPrefix(ort: typeof Ort, model: Uint8Array): Promise<Ort.InferenceSession> {
  return ort.InferenceSession.create(model, { executionProviders: ['wasm'] }).catch((error: unknown) => {
    throw new EngineError(`onnxruntime-web cannot open the frozen layers: ${String(error)}`);
  });
}
