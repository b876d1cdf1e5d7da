/**
 * Provides the features during one task. The task first predicts all examples of its shard with `compute`, and the
 * training steps reuse those features.
 */
import { joined, part } from './batch_values';
import type { Engine } from './engine';
import type { FrozenLayers } from './frozen_layers';
import type { Batch, Shard } from './kind';

/** Without frozen layers, a shard's features are kept only up to this number of values: 64 MB as float32. */
const KEPT_VALUES = 2 ** 24;

/**
 * The features of one shard. If frozen layers come before the trained ones, features are their outputs, which are
 * costly and always kept. Otherwise they are just the model's inputs, which can take several times the memory of the
 * examples. Those of a large shard are therefore converted anew for each batch.
 */
export class Features {
  /** The features of each example. Empty if they are not kept. */
  readonly #kept: Float32Array<ArrayBuffer>[] = [];

  /**
   * `layers` caches the outputs of the frozen layers across tasks. It is null if there are none that are worth caching.
   * The engine processes at most `atOnce` generated examples at a time, and `onPart` is awaited between two such parts.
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
    return this.#kept.length > 0;
  }

  /** Compute the features of the examples from `start` to before `end`, and keep them for the training if possible. */
  compute(start: number, end: number): Promise<Float32Array<ArrayBuffer>> {
    return this.computeAt(Array.from({ length: end - start }, (_, offset) => start + offset));
  }

  /** Do the same for the examples at these ascending indices. */
  async computeAt(indices: readonly number[]): Promise<Float32Array<ArrayBuffer>> {
    const { layers, shard } = this;
    const count = indices.length;
    if (layers) {
      const compute = () => layers.features(this.#inputs(indices), count);
      const features = await layers.ofShard(shard, indices.join(), compute);
      this.#keep(features, indices);
      return features;
    }
    const inputs = this.#inputs(indices);
    const features = await this.engine.features(inputs, count);
    // An engine returns its argument if the model has no frozen layers.
    const hasFrozenLayers = features !== inputs;
    const valuesOfShard = (inputs.length / count) * shard.count;
    if (hasFrozenLayers || valuesOfShard <= this.keptValues) this.#keep(features, indices);
    return features;
  }

  #inputs(indices: readonly number[]): Float32Array<ArrayBuffer> {
    const start = indices[0]!;
    const end = indices.at(-1)! + 1;
    if (end - start === indices.length) return this.shard.inputs(start, end);
    return joined(indices.map((index) => this.shard.inputs(index, index + 1)));
  }

  #keep(features: Float32Array<ArrayBuffer>, indices: readonly number[]): void {
    for (const [position, index] of indices.entries()) this.#kept[index] = part(features, indices.length, position);
  }

  /** Return the features of the examples at these indices, which `compute` has seen. */
  ofExamples(indices: readonly number[]): Float32Array<ArrayBuffer> {
    return joined(indices.map((index) => this.#kept[index] ?? this.shard.inputs(index, index + 1)));
  }

  /** Return the features of a batch: those of the shard's examples at its `indices`, then of the generated ones. */
  async ofBatch(batch: Batch): Promise<Float32Array<ArrayBuffer>> {
    const { indices, generatedCount, recipe } = batch;
    const originals = this.ofExamples(indices);
    if (generatedCount === 0) return originals;
    const compute = (): Promise<Float32Array<ArrayBuffer>> => this.#ofGenerated(batch);
    const { layers, shard } = this;
    const first = indices[0]!;
    // Only copies with a `recipe` are the same in every round, and can be cached.
    if (layers === null || recipe === undefined) return joined([originals, await compute()]);
    // Look them up by the example's index in the shard, then by its content, and compute them only if both fail.
    const find = () => layers.ofGenerated(shard.inputs(first, first + 1), recipe, compute);
    return joined([originals, await layers.ofShard(shard, `${first} ${recipe}`, find)]);
  }

  /** Compute the features of a batch's generated examples, in parts. */
  async #ofGenerated({ generatedInputs, generatedCount, thinning }: Batch): Promise<Float32Array<ArrayBuffer>> {
    const size = generatedInputs.length / generatedCount;
    const parts: Float32Array<ArrayBuffer>[] = [];
    for (let start = 0; start < generatedCount; start += this.atOnce) {
      if (start > 0) await this.onPart();
      const end = Math.min(generatedCount, start + this.atOnce);
      const inputs = generatedInputs.subarray(start * size, end * size);
      parts.push(await this.engine.features(inputs, end - start, thinning));
    }
    return parts.length === 1 ? parts[0]! : joined(parts);
  }
}
