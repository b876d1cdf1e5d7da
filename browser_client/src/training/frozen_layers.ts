/** Runs a model's frozen layers, and reuses their results for examples that this device has processed before. */
import { sha256Hex } from '../objects/digest';
import type { Results } from '../objects/results';
import type { Manifest } from '../schemas/generated/manifest';
import type { Ref } from '../schemas/generated/protocol';
import type { Engine } from './engine';

/** Roles of the graph with the frozen layers, and of the file that may have its weights. */
const GRAPH = /^(half_)?prefix(_model)?$/;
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

export class FrozenLayers {
  /** `name` identifies the layers and the engine, as `nameLayers` returns it. */
  constructor(
    private readonly engine: Pick<Engine, 'features'>,
    private readonly name: string,
    private readonly results: Results,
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
   * Return the features of all examples that were generated from one `original`. `compute` is called if they are not
   * known. `recipe` describes how the examples were generated.
   */
  async ofGenerated(
    original: Float32Array<ArrayBuffer>,
    recipe: string,
    compute: () => Promise<Float32Array<ArrayBuffer>>,
  ): Promise<Float32Array<ArrayBuffer>> {
    const name = `${await this.#nameOf(original)} ${await digest(recipe)}`;
    const [known] = await this.results.get([name]);
    if (known) return known;
    const values = await compute();
    await this.results.put([{ name, values }]);
    return values;
  }

  async #nameOf({ buffer, byteOffset, byteLength }: Float32Array<ArrayBuffer>): Promise<string> {
    return `${this.name} ${await sha256Hex(new Uint8Array(buffer, byteOffset, byteLength))}`;
  }
}

/** Return the values of one of `count` examples, without copying them. */
export function part(values: Float32Array<ArrayBuffer>, count: number, at: number): Float32Array<ArrayBuffer> {
  const size = values.length / count;
  return values.subarray(at * size, (at + 1) * size);
}

/** Join arrays of numbers into one. */
export function joined(parts: readonly Float32Array[]): Float32Array<ArrayBuffer> {
  const all = new Float32Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const values of parts) {
    all.set(values, at);
    at += values.length;
  }
  return all;
}
