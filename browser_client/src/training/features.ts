/**
 * Provides features, the inputs of a model's trained layers, during one task. The task first predicts all examples of
 * its shard with `compute`, and the training steps reuse those features. "Generated" examples are augmented copies.
 */
import { joined, part } from './batch_values';
import type { Engine } from './engine';
import type { FrozenLayers } from './frozen_layers';
import type { Batch, Shard } from './kind';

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
    const count = end - start;
    if (layers) {
      const compute = () => layers.features(shard.inputs(start, end), count);
      const features = await layers.ofShard(shard, `${start} ${end}`, compute);
      this.#keep(features, start, count);
      return features;
    }
    const inputs = shard.inputs(start, end);
    const features = await this.engine.features(inputs, count);
    // An engine returns its argument if the model has no frozen layers.
    const hasFrozenLayers = features !== inputs;
    const valuesOfShard = (inputs.length / count) * shard.count;
    if (hasFrozenLayers || valuesOfShard <= this.keptValues) this.#keep(features, start, count);
    return features;
  }

  #keep(features: Float32Array<ArrayBuffer>, start: number, count: number): void {
    for (let index = 0; index < count; index++) this.#kept[start + index] = part(features, count, index);
  }

  /** Return the features of the examples at these indices, which `compute` has seen. */
  ofExamples(indices: readonly number[]): Float32Array<ArrayBuffer> {
    return joined(indices.map((index) => this.#kept[index] ?? this.shard.inputs(index, index + 1)));
  }

  /** Return the features of a batch: those of the user's own examples, then those of the generated ones. */
  async ofBatch(batch: Batch): Promise<Float32Array<ArrayBuffer>> {
    const { indices, generatedCount, recipe } = batch;
    const originals = this.ofExamples(indices);
    if (generatedCount === 0) return originals;
    const compute = (): Promise<Float32Array<ArrayBuffer>> => this.#ofGenerated(batch);
    const { layers, shard } = this;
    const first = indices[0]!;
    if (layers === null || recipe === undefined) return joined([originals, await compute()]);
    const find = () => layers.ofGenerated(shard.inputs(first, first + 1), recipe, compute);
    return joined([originals, await layers.ofShard(shard, `${first} ${recipe}`, find)]);
  }

  async #ofGenerated({ generatedInputs, generatedCount, isThinned }: Batch): Promise<Float32Array<ArrayBuffer>> {
    const size = generatedInputs.length / generatedCount;
    const parts: Float32Array<ArrayBuffer>[] = [];
    for (let start = 0; start < generatedCount; start += this.atOnce) {
      if (start > 0) await this.onPart();
      const end = Math.min(generatedCount, start + this.atOnce);
      const inputs = generatedInputs.subarray(start * size, end * size);
      parts.push(await this.engine.features(inputs, end - start, isThinned));
    }
    return parts.length === 1 ? parts[0]! : joined(parts);
  }
}
