/**
 * Runs a model's frozen layers only once for each example, across tasks and rounds. Their outputs, the features, are
 * cached under a name that consists of digests of the layers and of the example.
 */
import { type FeatureCache, MemoryFeatures } from '../objects/feature_cache';
import { sha256Hex } from '../objects/digest';
import type { Manifest } from '../schemas/generated/manifest';
import type { Ref } from '../schemas/generated/protocol';
import { joined, part } from './batch_values';
import type { Engine } from './engine';
import type { Shard } from './kind';

/**
 * These patterns match the roles of the prefix's graph, and of the file that may have its weights, in their variants
 * for different engines.
 */
const GRAPH = /^(half_|vit_|encoder_)?prefix(_model)?$/;
const WEIGHTS = /^(half_)?weights$/;
/**
 * The memory of a forward pass for one example stands in for its cost. Below this size, computing the features is
 * faster than hashing the example and looking them up.
 */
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
  const hasFrozenLayers = roles.some((role) => GRAPH.test(role));
  if (!hasFrozenLayers || manifest.memory.forward_per_image < MIN_BYTES) return null;
  const frozen = roles.filter((role) => GRAPH.test(role) || WEIGHTS.test(role));
  const text = [label, ...frozen.map((role) => files.get(role)!.sha256)].join('\n');
  return digest(text);
}

function digest(text: string): Promise<string> {
  return sha256Hex(new TextEncoder().encode(text));
}

/** The caches of `ofShard`, which are in memory. Each is freed together with the object that is its key. */
const SHARD_CACHES = new WeakMap<Shard | FeatureCache, FeatureCache>();

export class FrozenLayers {
  /** `name` identifies the layers and the engine, as `nameLayers` returns it. `results` is the device's cache. */
  constructor(
    private readonly engine: Pick<Engine, 'features'>,
    private readonly name: string,
    private readonly results: FeatureCache,
  ) {}

  /**
   * Return the features of `count` examples, one after the other. The engine computes only those that are not cached.
   */
  async features(inputs: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array<ArrayBuffer>> {
    const examples = Array.from({ length: count }, (_, index) => part(inputs, count, index));
    const names = await Promise.all(examples.map((example) => this.#nameOf(example)));
    const found = await this.results.get(names);
    const missing = [...found.keys()].filter((index) => found[index] === null);
    if (missing.length > 0) {
      const isAllMissing = missing.length === count;
      const missingInputs = isAllMissing ? inputs : joined(missing.map((position) => examples[position]!));
      const computed = await this.engine.features(missingInputs, missing.length);
      const added = missing.map((position, index) => ({
        name: names[position]!,
        values: part(computed, missing.length, index),
      }));
      await this.results.put(added);
      if (isAllMissing) return computed;
      for (const [index, position] of missing.entries()) found[position] = added[index]!.values;
    }
    return joined(found as Float32Array[]);
  }

  /**
   * Return the features of a part of a shard, and call `compute` unless they are cached. `key` names the part, such as
   * a range of examples. This is a faster cache in front of `features` and `ofGenerated`. Those have to convert and
   * hash the examples, which takes longer than training a small head.
   */
  async ofShard(
    shard: Shard,
    key: string,
    compute: () => Promise<Float32Array<ArrayBuffer>>,
  ): Promise<Float32Array<ArrayBuffer>> {
    // Shards from the server have an id, and share one cache of limited size across tasks. A person's own examples have
    // no id, so their shard gets a cache for itself, which needs no limit because it ends with the shard.
    const cacheKey = shard.id === undefined ? shard : this.results;
    if (!SHARD_CACHES.has(cacheKey)) {
      const cache = cacheKey === shard ? new MemoryFeatures(Infinity) : new MemoryFeatures();
      SHARD_CACHES.set(cacheKey, cache);
    }
    return remembered(SHARD_CACHES.get(cacheKey)!, `${this.name} ${shard.id} ${key}`, compute);
  }

  /**
   * Return the features of all augmented copies of one `original`, and call `compute` unless they are cached. `recipe`
   * must contain all settings on which the copies depend.
   */
  async ofGenerated(
    original: Float32Array<ArrayBuffer>,
    recipe: string,
    compute: () => Promise<Float32Array<ArrayBuffer>>,
  ): Promise<Float32Array<ArrayBuffer>> {
    const name = `${await this.#nameOf(original)} ${await digest(recipe)}`;
    return remembered(this.results, name, compute);
  }

  async #nameOf({ buffer, byteOffset, byteLength }: Float32Array<ArrayBuffer>): Promise<string> {
    return `${this.name} ${await sha256Hex(new Uint8Array(buffer, byteOffset, byteLength))}`;
  }
}

/** Return the cached values with this name, or compute and cache them. */
async function remembered(
  results: FeatureCache,
  name: string,
  compute: () => Promise<Float32Array<ArrayBuffer>>,
): Promise<Float32Array<ArrayBuffer>> {
  const [cached] = await results.get([name]);
  if (cached) return cached;
  const values = await compute();
  await results.put([{ name, values }]);
  return values;
}
