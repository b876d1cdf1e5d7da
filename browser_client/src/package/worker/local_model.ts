/** A `Model` inside its worker. It trains with the engines, task types and features of a gateway's tasks. */
import { authorizedFetch } from '../../objects/requests';
import { MemoryResults } from '../../objects/results';
import { ObjectStore } from '../../objects/store';
import { CheckError } from '../../schemas/checks';
import { TOKENIZER } from '../../schemas/generated/constants';
import type { Manifest } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import type { Engines } from '../../training/choice';
import type { Engine } from '../../training/engine';
import { EnginePool, type Interrupted, type Job } from '../../training/engine_pool';
import { Features, type FrozenLayers } from '../../training/features';
import { type Shard, type TaskType, taskTypeOf } from '../../training/kind';
import { filesOf, forwardBatch, inputShape, offered, parseManifest, sizeOf } from '../../training/manifest';
import { readWeights, writeWeights } from '../../training/safetensors';
import { inParts, logitsOf } from '../../training/selection';
import { poolOptions } from '../../training/serve';
import type { EngineSettings } from '../../training/trainer';
import type { About, EpochResult, Evaluation, Prediction } from '../api';
import { Converter, inputOf, quantityOf } from './examples';
import { type FitPlan, type FitRequest, integerOption, planFit } from './fit_plan';
import type { Call, Converted, Labelled, SentExample, Source } from './messages';
import { InputError } from './problems';
import { ModelFiles, TRAINABLE } from './model_files';
import { Scores } from './scores';

/** 2 GiB for the results of the frozen layers, which `fit` computes once for all examples. */
const MAX_FEATURE_BYTES = 2 ** 31;
const MAX_CLASS_NAME = 200;

interface LoadRequest {
  readonly source: Source;
  readonly classes: readonly string[] | null;
  readonly settings: EngineSettings;
}

interface Loaded {
  readonly files: ModelFiles;
  readonly manifest: Manifest;
  readonly job: Job;
  readonly pool: EnginePool;
  readonly taskType: TaskType;
  readonly classes: readonly string[];
  readonly converter: Converter;
  readonly scores: Scores;
}

/** Converted examples. `truths` are their labels, or the quantities before they were rounded to these. */
interface Data {
  readonly shard: Shard;
  readonly labels: readonly number[];
  readonly truths: readonly number[];
}

/** The page calls each public method by its name, with one request. It calls `load` or `convert` first. */
export class LocalModel {
  #model!: Loaded;
  #parameters!: Float32Array<ArrayBuffer>;
  #trainedEpochs = 0;
  /** What the frozen layers computed in earlier calls. It is never written to the device. */
  readonly #results = new MemoryResults();

  /** `watch` receives the URLs from which the worker is going to load. */
  constructor(
    private readonly engines: Engines,
    private readonly watch: (urls: readonly string[]) => void,
  ) {}

  async load({ source, classes: named, settings }: LoadRequest, call: Call): Promise<About> {
    this.watch([...Object.values(settings.renamed ?? {}), ...(typeof source === 'string' ? [source] : [])]);
    let isZip = false;
    const files = await ModelFiles.open(source, settings.cacheBytes, (bytes) => {
      isZip = true;
      call.emit('onProgress', bytes);
    });
    const { manifest } = files;
    if (![...this.engines.values()].some(({ opens }) => opens in offered(manifest))) {
      const hint = 'Build it again with `fedbus artifacts build`.';
      throw new InputError('engine_unavailable', "only the gateway's own page can train this model", hint);
    }
    const classes = classesOf(manifest, named);
    let about!: About;
    const pool = new EnginePool(poolOptions(settings, this.engines), files, (event) => {
      if (event.type !== 'ready') return;
      const [engine, usesGpu] = [event.engine, event.engine.includes('webgpu')];
      const threads = usesGpu ? 1 : settings.threads;
      const reason =
        event.reason + (usesGpu || crossOriginIsolated ? '' : '; more threads need a cross-origin isolated page');
      const shape = inputShape(manifest.model);
      about = { name: manifest.name, input: inputOf(manifest), shape, classes, engine, threads, reason };
      call.emit('onAbout', about);
    });
    const job = { artifacts: manifest.name, manifest, batch: 1 };
    const taskType = taskTypeOf(manifest)(manifest.model);
    if (settings.engine === '' && (await pool.choose(job)).name !== 'ort-wasm') await pool.measure();
    const trainable = manifest.files[TRAINABLE];
    if (trainable?.size !== 4 * manifest.trainable_count)
      throw new CheckError('the manifest has no trained parameters');
    const tokenizer = manifest.files[TOKENIZER];
    const needed = [
      trainable,
      ...(tokenizer ? [tokenizer] : []),
      ...filesOf(manifest, (await pool.choose(job)).maker.opens).values(),
    ];
    const sum = (sizeOf: (file: Ref) => number): number => needed.reduce((total, file) => total + sizeOf(file), 0);
    const total = sum(({ size }) => size);
    files.onLoaded = (loaded) =>
      isZip || call.emit('onProgress', { loaded: sum(({ sha256 }) => loaded.get(sha256) ?? 0), total });
    const [bytes, tokens] = await Promise.all([
      files.get(trainable),
      tokenizer && files.get(tokenizer),
      pool.open(job),
    ]);
    files.onLoaded = () => undefined;
    this.#parameters = new Float32Array(bytes.slice().buffer);
    const converter = new Converter(manifest, classes, async () => tokens!);
    this.#model = {
      files,
      manifest,
      job,
      pool,
      taskType,
      classes,
      converter,
      scores: new Scores(classes, quantityOf(manifest)),
    };
    return about;
  }

  async predict(
    request: { examples: readonly SentExample[]; top: number | undefined },
    call: Call,
  ): Promise<Prediction[][]> {
    const top = request.top === Infinity ? Infinity : integerOption('top', request.top ?? 10, 1, 2 ** 32);
    if (request.examples.length === 0) return [];
    const { scores } = this.#model;
    return this.#forward(await this.#shard(request.examples), call, (logits) => scores.predictions(logits, top));
  }

  async evaluate(request: Labelled, call: Call): Promise<Evaluation> {
    const { scores } = this.#model;
    const { shard, truths } = await this.#data(request);
    return scores.combine(
      await this.#forward(shard, call, (logits, at) => scores.compare(logits, truths[at]!)),
      truths,
    );
  }

  async fit(request: FitRequest, call: Call): Promise<EpochResult[]> {
    const { manifest, pool, job } = this.#model;
    const plan = planFit(request, manifest.optimizer.learning_rate, this.#trainedEpochs);
    const training = await this.#data(request.training);
    const other = typeof request.validation === 'object' ? await this.#data(request.validation) : null;
    const hasFrozenLayers = (manifest.files.prefix ?? null) !== null;
    const most = Math.floor(MAX_FEATURE_BYTES / 4 / sizeOf(manifest.step!.features));
    if (hasFrozenLayers && training.shard.count + (other?.shard.count ?? 0) > most) {
      throw new InputError(
        'examples',
        `this model trains on at most ${most} examples at a time`,
        'Give them in parts.',
      );
    }
    await pool.choose({ ...job, batch: plan.batchSize });
    const results: EpochResult[] = [];
    // If an engine fails, the next one continues after the last complete epoch.
    await pool.use(job, this.#results, async (engine, layers) => {
      await engine.begin(this.#parameters, plan.learningRate);
      const features = await this.#features(engine, layers, training.shard, call);
      const validation = other
        ? {
            ...other,
            features: await this.#features(engine, layers, other.shard, call),
            indices: [...other.labels.keys()],
          }
        : { ...training, features, indices: plan.heldOut };
      while (results.length < plan.epochs) {
        const loss = await this.#trainEpoch(engine, features, training, plan, results.length, call);
        const scores = validation.indices.length > 0 && { validation: await this.#validate(engine, validation, call) };
        results.push({ epoch: results.length + 1, loss, ...scores });
        call.emit('onEpoch', results.at(-1));
      }
    });
    return results;
  }

  async save(): Promise<Blob> {
    return new Blob([writeWeights(this.#model.manifest.trainable, this.#parameters)], {
      type: 'application/octet-stream',
    });
  }

  async restore(weights: Blob): Promise<void> {
    try {
      if (!(weights instanceof Blob)) throw new CheckError('the weights are not a Blob or File');
      const parameters = readWeights(new Uint8Array(await weights.arrayBuffer()), this.#model.manifest.trainable);
      if (!parameters.every(Number.isFinite)) throw new CheckError('the weights have a NaN or an infinity');
      this.#parameters = parameters;
    } catch (error) {
      throw error instanceof CheckError ? new InputError('weights', error.message) : error;
    }
  }

  export(): Promise<Blob> {
    return this.#model.files.zip(this.#parameters, this.#model.classes);
  }

  /** Convert a visitor's examples for the model of a run at a gateway. */
  async convert(request: Labelled & { url: string; token: string; artifacts: Ref }): Promise<Converted> {
    this.watch([request.url]);
    const objects = new ObjectStore(`${request.url}objects/`, null, undefined, authorizedFetch(request.token));
    const manifest = parseManifest(await objects.get(request.artifacts));
    const converter = new Converter(manifest, manifest.model.classes, (file) => objects.get(file));
    const labels = converter.labels(request);
    const input = inputOf(manifest);
    return { noun: input === 'vectors' ? 'examples' : input, labels, shard: await converter.shard(request.examples) };
  }

  async #shard(examples: readonly SentExample[]): Promise<Shard> {
    return this.#model.taskType.decode(await this.#model.converter.shard(examples));
  }

  async #data(request: Labelled): Promise<Data> {
    const labels = this.#model.converter.labels(request);
    const truths = quantityOf(this.#model.manifest) === null ? labels : (request.labels as readonly number[]);
    return { shard: await this.#shard(request.examples), labels, truths };
  }

  /** The number of examples in one forward pass. */
  get #atOnce(): number {
    return Math.min(this.#model.taskType.predictBatchSize, forwardBatch(this.#model.manifest));
  }

  /** Call `work` for each part of a shard that fits into one forward pass, and report the progress. */
  async #inPasses({ count }: Shard, call: Call, work: (start: number, end: number) => Promise<unknown>): Promise<void> {
    for (let start = 0; start < count; start += this.#atOnce) {
      const end = Math.min(count, start + this.#atOnce);
      await call.proceed();
      await work(start, end);
      call.emit('onProgress', { loaded: end, total: count });
    }
  }

  async #logits(engine: Engine, features: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array[]> {
    return logitsOf(await engine.predict(features, count), count, this.#model.manifest.model.classes.length);
  }

  /** Return what `read` makes of the logits of each example. */
  #forward<T>(shard: Shard, call: Call, read: (logits: Float32Array, index: number) => T): Promise<T[]> {
    const { pool, job, manifest } = this.#model;
    return pool.use(job, this.#results, async (engine, layers) => {
      await engine.begin(this.#parameters, manifest.optimizer.learning_rate);
      const results: T[] = [];
      await this.#inPasses(shard, call, async (start, end) => {
        const features = await (layers ?? engine).features(shard.inputs(start, end), end - start);
        for (const logits of await this.#logits(engine, features, end - start))
          results.push(read(logits, results.length));
      });
      return results;
    });
  }

  async #features(engine: Engine, layers: FrozenLayers | null, shard: Shard, call: Call): Promise<Features> {
    const features = new Features(engine, layers, shard, this.#atOnce, call.proceed);
    await this.#inPasses(shard, call, (start, end) => features.compute(start, end));
    return features;
  }

  /** Train one epoch, and return its mean loss. The model keeps the new parameters, also if the page interrupts. */
  async #trainEpoch(
    engine: Engine,
    features: Features,
    data: Data,
    plan: FitPlan,
    epoch: number,
    call: Call,
  ): Promise<number> {
    const { shard, labels } = data;
    const batches = plan.batches(epoch);
    let sum = 0;
    const keepParameters = async (): Promise<void> => {
      const parameters = await engine.parameters();
      if (!Number.isFinite(sum) || !parameters.every(Number.isFinite)) {
        throw new InputError('diverged', `the loss became infinite in epoch ${epoch + 1}, whose steps were undone`);
      }
      this.#parameters = parameters;
      this.#trainedEpochs += 1;
    };
    for (const [at, indices] of batches.entries()) {
      await call.proceed().catch(async (error: Interrupted) => {
        await keepParameters();
        throw error;
      });
      const targets = indices.flatMap((index) => shard.targets?.(index, labels[index]!) ?? labels[index]!);
      const loss = await engine.trainStep(features.ofExamples(indices), targets);
      sum += loss * indices.length;
      if (!Number.isFinite(loss)) break;
      call.emit('onStep', { step: epoch * batches.length + at + 1, steps: plan.epochs * batches.length, loss });
    }
    await keepParameters();
    return sum / plan.trained.length;
  }

  async #validate(
    engine: Engine,
    data: Data & { features: Features; indices: readonly number[] },
    call: Call,
  ): Promise<Evaluation> {
    const { scores } = this.#model;
    const truths = data.indices.map((index) => data.truths[index]!);
    const results: Evaluation[] = [];
    for (const indices of inParts(data.indices, this.#atOnce)) {
      await call.proceed();
      const outputs = await this.#logits(engine, data.features.ofExamples(indices), indices.length);
      for (const logits of outputs) results.push(scores.compare(logits, truths[results.length]!));
    }
    return scores.combine(results, truths);
  }
}

/** Return the names of the outputs that the model uses. `named` are those that the page gave. Throws InputError. */
function classesOf(manifest: Manifest, named: readonly string[] | null): readonly string[] {
  const { model, base } = manifest;
  if (named === null) return model.classes.slice(0, base?.used_classes ?? undefined);
  if (quantityOf(manifest) !== null || ('tokens' in model && !('vocabulary' in model))) {
    throw new InputError('options', '`classes` is only for classifiers', 'Leave it out.');
  }
  const isName = (name: unknown): boolean =>
    typeof name === 'string' && name.trim() !== '' && name.length <= MAX_CLASS_NAME;
  if (!Array.isArray(named) || !named.every(isName) || new Set(named).size < Math.max(2, named.length)) {
    throw new InputError(
      'options',
      `\`classes\` must be two or more different names of 1 to ${MAX_CLASS_NAME} characters`,
    );
  }
  if (named.length <= model.classes.length) return named as readonly string[];
  const hint = 'Build a model with more outputs.';
  throw new InputError('options', `there are ${named.length} classes for ${model.classes.length} outputs`, hint);
}
