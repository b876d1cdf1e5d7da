/**
 * The engine `ort-training`: training sessions of onnxruntime-web 1.19, in WebAssembly on the CPU.
 *
 * For a split model, `manifest.prefix` has the names of the prefix's `input` and `output`, and the `shape` of one
 * example's output.
 */
import type * as Ort from 'onnxruntime-web-training/training';
import { CHUNK_MS, within } from '../../objects/stalls';
import { ORT_TRAINING } from '../../schemas/generated/constants';
import type { Manifest } from '../../schemas/generated/manifest';
import { checkBase, type Engine, EngineError, type EngineFiles, type EngineMaker, fileOf, runInParts } from '../engine';
import { withLearningRate } from '../learning_rate';
import { inputShape } from '../manifest';
import { onCpu } from '../ort_binary';

/** The positions of the training model's outputs. */
const LOSS_OUTPUT = 0;
const LOGITS_OUTPUT = 1;
/** Makes a session's methods for parameters leave out the frozen ones. */
const TRAINABLE_ONLY = true;

export const ENGINE: EngineMaker = {
  opens: ORT_TRAINING,
  preference: 0,
  ...onCpu(
    () => within(CHUNK_MS, import('onnxruntime-web-training/training')),
    'ort-training-wasm-simd-threaded',
    async (ort, manifest, files) => {
      const prefix = files.get('prefix_model');
      return new OrtTraining(ort, manifest, files, prefix === undefined ? null : await openPrefix(ort, prefix));
    },
  ),
};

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
    checkBase(base, this.manifest);
    // A session can neither change its learning rate nor reset the optimizer. And once a gradient was NaN or infinite,
    // it stays in the session's buffers. Only a new session helps.
    if (this.#hasOptimizerState || !this.#isFinite || learningRate !== this.#learningRate) await this.#close();
    this.#session ??= await this.#open(learningRate);
    this.#learningRate = learningRate;
    this.#hasOptimizerState = false;
    this.#isFinite = true;
    await this.#session.loadParametersBuffer(
      new Uint8Array(base.buffer, base.byteOffset, base.byteLength),
      TRAINABLE_ONLY,
    );
  }

  async features(inputs: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array<ArrayBuffer>> {
    const { manifest, prefix } = this;
    if (prefix === null || manifest.prefix === null) return inputs;
    const { input, output, shape } = manifest.prefix;
    return runInParts(manifest, inputs, count, shape, async (part, examples) => {
      const tensor = new this.ort.Tensor('float32', part, [examples, ...inputShape(manifest.model)]);
      return (await prefix.run({ [input]: tensor }))[output]!.data as Float32Array;
    });
  }

  async predict(features: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array> {
    const session = this.#currentSession();
    return runInParts(this.manifest, features, count, [this.manifest.model.classes.length], async (part, examples) => {
      // The evaluation model also computes a loss, so it gets zeros as dummy labels. All its outputs must be requested,
      // and they come under the output names of the training model.
      const results = await session.runEvalStep(this.#feeds(part, new BigInt64Array(examples)));
      return results[session.trainingOutputNames[LOGITS_OUTPUT]!]!.data as Float32Array;
    });
  }

  async trainStep(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number> {
    const session = this.#currentSession();
    this.#hasOptimizerState = !this.manifest.optimizer.stateless;
    this.#isFinite = false;
    const results = await session.runTrainStep(this.#feeds(features, BigInt64Array.from(targets, BigInt)));
    await session.runOptimizerStep();
    await session.lazyResetGrad();
    return (results[session.trainingOutputNames[LOSS_OUTPUT]!]!.data as Float32Array)[0]!;
  }

  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    const value = (await this.#currentSession().getContiguousParameters(TRAINABLE_ONLY)) as Ort.Tensor;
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

  /** Return a session's inputs. With separate frozen layers, it takes their output in place of the raw examples. */
  #feeds(features: Float32Array, labels: BigInt64Array): Record<string, Ort.Tensor> {
    const { manifest, ort } = this;
    const split = this.prefix === null ? null : manifest.prefix;
    const shape = split === null ? inputShape(manifest.model) : split.shape;
    const [examplesName, labelsName] = manifest.inputs;
    return {
      [split?.output ?? examplesName!]: new ort.Tensor('float32', features, [labels.length, ...shape]),
      [labelsName!]: new ort.Tensor('int64', labels, [labels.length]),
    };
  }

  /** Create a session. The learning rate is written into the optimizer's graph, because the API cannot set it. */
  async #open(learningRate: number): Promise<Ort.TrainingSession> {
    const { manifest, files } = this;
    // If the frozen layers are a separate model, the `suffix_` files contain only the layers after them.
    const part = this.prefix === null ? '' : 'suffix_';
    const initializer = manifest.optimizer.learning_rate_initializer;
    const session = await this.ort.TrainingSession.create({
      checkpointState: fileOf(files, `${part}checkpoint`),
      trainModel: fileOf(files, `${part}training_model`),
      evalModel: fileOf(files, `${part}eval_model`),
      optimizerModel: withLearningRate(fileOf(files, 'optimizer_model'), initializer, learningRate),
    }).catch((error: unknown) => {
      // onnxruntime-web throws bare numbers for artifacts that it cannot open.
      throw new EngineError(`onnxruntime-web cannot open the artifacts: ${String(error)}`);
    });
    const count = await session.getParametersSize(TRAINABLE_ONLY);
    if (count !== manifest.trainable_count) {
      await session.release();
      throw new EngineError(
        `the artifacts train ${count} parameters, their manifest lists ${manifest.trainable_count}`,
      );
    }
    return session;
  }

  async #close(): Promise<void> {
    const session = this.#session;
    this.#session = null;
    await session?.release();
  }
}

function openPrefix(ort: typeof Ort, model: Uint8Array): Promise<Ort.InferenceSession> {
  return ort.InferenceSession.create(model, { executionProviders: ['wasm'] }).catch((error: unknown) => {
    throw new EngineError(`onnxruntime-web cannot open the backbone: ${String(error)}`);
  });
}
