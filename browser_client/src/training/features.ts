/**
 * Computes features, the inputs of a model's trained layers, for a user's examples and for each training step. It
 * avoids computing them twice, as the native client does.
 */
import { MemoryFeatures, type FeatureCache } from '../objects/feature_cache';
import { sha256Hex } from '../objects/store';
import { bytesOf } from '../schemas/bytes';
import { MAX_JOINED } from '../schemas/generated/constants';
import type { Manifest } from '../schemas/generated/manifest';
import type { Ref } from '../schemas/generated/protocol';
import type { Engine } from './engine';
import type { Batch, Shard } from './kind';

/** Roles of the graph with the frozen layers, and of the file that may have its weights. */
const GRAPH = /^(half_|vit_)?prefix(_model)?$/;
const WEIGHTS = /^(half_)?weights$/;
/** Layers that need less memory for an example compute their result in less time than it takes to find it. */
const MIN_BYTES = 2 ** 20;

/**
 * Return a name for the frozen layers in an engine's files, or null if there are none whose results are worth keeping.
 * Engines round differently, so the name also depends on the engine's label.
 */
export async function nameLayers(
  manifest: Manifest,
  files: ReadonlyMap<string, Ref>,
  label: string,
): Promise<string | null> {
  const roles = [...files.keys()];
  if (!roles.some((role) => GRAPH.test(role)) || manifest.memory.forward_per_image < MIN_BYTES) return null;
  const frozen = roles.filter((role) => GRAPH.test(role) || WEIGHTS.test(role));
  const text = [label, ...frozen.map((role) => files.get(role)!.sha256)].join('\n');
  return digest(text);
}

function digest(text: string): Promise<string> {
  return sha256Hex(new TextEncoder().encode(text));
}

/** The results of `ofShard`. Those of a shard without an id last as long as the shard, others as the device's results. */
const BY_OWNER = new WeakMap<Shard | FeatureCache, FeatureCache>();

/** Runs a model's frozen layers, and reuses their results for examples that this device has processed before. */
export class FrozenLayers {
  /** `name` identifies the layers and the engine, as `nameLayers` returns it. */
  constructor(
    private readonly engine: Pick<Engine, 'features'>,
    private readonly name: string,
    private readonly results: FeatureCache,
  ) {}

  /** Return the features of `count` examples, as `Engine.features` does. */
  async features(inputs: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array<ArrayBuffer>> {
    const examples = Array.from({ length: count }, (_, at) => part(inputs, count, at));
    const names = await Promise.all(examples.map((example) => this.#nameOf(example)));
    const found = await this.results.get(names);
    const missing = [...found.keys()].filter((at) => found[at] === null);
    if (missing.length > 0) {
      const computed = await this.engine.features(joined(missing.map((at) => examples[at]!)), missing.length);
      const added = missing.map((at, index) => ({ name: names[at]!, values: part(computed, missing.length, index) }));
      await this.results.put(added);
      if (missing.length === count) return computed;
      for (const [index, at] of missing.entries()) found[at] = added[index]!.values;
    }
    return joined(found as Float32Array[]);
  }

  /**
   * Return features that belong to a shard, and call `compute` only once for each `key`. Finding them by their examples
   * means converting and hashing those, which takes longer than training a small head.
   */
  async ofShard(
    shard: Shard,
    key: string,
    compute: () => Promise<Float32Array<ArrayBuffer>>,
  ): Promise<Float32Array<ArrayBuffer>> {
    const owner = shard.id === undefined ? shard : this.results;
    if (!BY_OWNER.has(owner)) BY_OWNER.set(owner, new MemoryFeatures(owner === shard ? Infinity : undefined));
    return remembered(BY_OWNER.get(owner)!, `${this.name} ${shard.id} ${key}`, compute);
  }

  /**
   * Return the features of all examples that were generated from one `original`. `compute` is called if they are not
   * known. `recipe` describes how the examples were generated.
   */
  async ofGenerated(
    original: Float32Array<ArrayBuffer>,
    recipe: string,
    compute: () => Promise<Float32Array<ArrayBuffer>>,
  ): Promise<Float32Array<ArrayBuffer>> {
    return remembered(this.results, `${await this.#nameOf(original)} ${await digest(recipe)}`, compute);
  }

  async #nameOf({ buffer, byteOffset, byteLength }: Float32Array<ArrayBuffer>): Promise<string> {
    return `${this.name} ${await sha256Hex(new Uint8Array(buffer, byteOffset, byteLength))}`;
  }
}

async function remembered(
  results: FeatureCache,
  name: string,
  compute: () => Promise<Float32Array<ArrayBuffer>>,
): Promise<Float32Array<ArrayBuffer>> {
  const [known] = await results.get([name]);
  if (known) return known;
  const values = await compute();
  await results.put([{ name, values }]);
  return values;
}

/** Return the values of one of `count` examples, without copying them. */
function part(values: Float32Array<ArrayBuffer>, count: number, at: number): Float32Array<ArrayBuffer> {
  const size = values.length / count;
  return values.subarray(at * size, (at + 1) * size);
}

const joined = (parts: readonly Float32Array[]): Float32Array<ArrayBuffer> => new Float32Array(bytesOf(parts).buffer);

/** Largest number of values in the model's inputs of a user that are kept during a task: 64 MB as float32. */
const KEPT_VALUES = 2 ** 24;

/**
 * Features are computed once if they take little memory, or if the layers before the trained ones are frozen. Otherwise
 * they are the model's inputs, which can take several times the memory of the examples. These are converted anew for
 * each batch.
 */
export class Features {
  /** The features of each example. Empty if they are not kept. */
  readonly #kept: Float32Array<ArrayBuffer>[] = [];

  /**
   * `layers` reuse earlier results, if they are not null. `atOnce` is the largest number of generated examples that the
   * engine processes at a time. `onPart` is called before the next ones.
   */
  constructor(
    private readonly engine: Engine,
    private readonly layers: FrozenLayers | null,
    private readonly shard: Shard,
    private readonly atOnce: number,
    private readonly onPart: () => Promise<void>,
    private readonly keptValues = KEPT_VALUES,
  ) {}

  get areKept(): boolean {
    return this.#kept.length === this.shard.count;
  }

  /** Compute the features of the examples from `start` to before `end`. */
  async compute(start: number, end: number): Promise<Float32Array<ArrayBuffer>> {
    const { layers, shard } = this;
    const inputs = layers ? null : shard.inputs(start, end);
    const count = end - start;
    const features = await (inputs
      ? this.engine.features(inputs, count)
      : layers!.ofShard(shard, `${start} ${end}`, () => layers!.features(shard.inputs(start, end), count)));
    // An engine returns its argument if the model has no frozen layers.
    if (features !== inputs || (inputs.length / count) * this.shard.count <= this.keptValues) {
      for (let at = 0; at < count; at++) this.#kept[start + at] = part(features, count, at);
    }
    return features;
  }

  /** Return the features of the examples at these indices, which `compute` has seen. */
  ofExamples(indices: readonly number[]): Float32Array<ArrayBuffer> {
    return joined(indices.map((index) => this.#kept[index] ?? this.shard.inputs(index, index + 1)));
  }

  /** Return the features of a batch: those of the user's own examples, then those of the generated ones. */
  async ofBatch(batch: Batch): Promise<Float32Array<ArrayBuffer>> {
    const { indices, generatedCount, recipe } = batch;
    const own = this.ofExamples(indices);
    if (generatedCount === 0) return own;
    const compute = (): Promise<Float32Array<ArrayBuffer>> => this.#ofGenerated(batch);
    const [{ layers, shard }, first] = [this, indices[0]!];
    if (layers === null || recipe === undefined) return joined([own, await compute()]);
    const find = () => layers.ofGenerated(shard.inputs(first, first + 1), recipe, compute);
    return joined([own, await layers.ofShard(shard, `${first} ${recipe}`, find)]);
  }

  async #ofGenerated({ generatedInputs, generatedCount, isThinned }: Batch): Promise<Float32Array<ArrayBuffer>> {
    const size = generatedInputs.length / generatedCount;
    const parts: Float32Array<ArrayBuffer>[] = [];
    for (let start = 0; start < generatedCount; start += this.atOnce) {
      if (start > 0) await this.onPart();
      const end = Math.min(generatedCount, start + this.atOnce);
      parts.push(
        await this.engine.features(generatedInputs.subarray(start * size, end * size), end - start, isThinned),
      );
    }
    return parts.length === 1 ? parts[0]! : joined(parts);
  }
}

export interface Step {
  readonly examples: number;
  readonly features: Float32Array<ArrayBuffer>;
  readonly targets: readonly number[];
}

/** Join the steps that only repeat examples. For a large head, one example takes nearly as long as many. */
export async function* withJoinedRepetitions(steps: AsyncIterable<Step>): AsyncGenerator<Step> {
  const waiting: Step[] = [];
  const asOne = (parts: Step[]): Step => ({
    examples: 0,
    features: joined(parts.map(({ features }) => features)),
    targets: parts.flatMap(({ targets }) => targets),
  });
  for await (const step of steps) {
    if (waiting.length >= (step.examples > 0 ? 1 : MAX_JOINED)) yield asOne(waiting.splice(0));
    if (step.examples > 0) yield step;
    else waiting.push(step);
  }
  if (waiting.length > 0) yield asOne(waiting);
}

/** The training steps of a task, with the features that the trained layers take. */
export class TrainingSteps {
  /** The steps of one epoch. They are kept if features are, so that those of generated examples are computed once. */
  #kept: readonly Step[] | null = null;

  /** `batches` returns those of one epoch. `areRepeated` is true if the task uses them more than once. */
  constructor(
    private readonly features: Features,
    private readonly batches: () => Iterable<Batch>,
    private readonly areRepeated: boolean,
  ) {}

  /** Return the steps of `count` epochs. They are the same in each epoch. */
  async *epochs(count: number): AsyncGenerator<Step> {
    for (let epoch = 0; epoch < count; epoch++) yield* this.#kept ?? this.#newEpoch();
  }

  async *#newEpoch(): AsyncGenerator<Step> {
    const mayKeep = this.areRepeated && this.features.areKept;
    const steps: Step[] = [];
    for (const batch of this.batches()) {
      const features = await this.features.ofBatch(batch);
      const examples = batch.indices.length + batch.generatedCount - (batch.repeated ?? 0);
      const step = { examples, features, targets: batch.targets };
      if (mayKeep) steps.push(step);
      yield step;
    }
    if (mayKeep) this.#kept = steps;
  }
}
