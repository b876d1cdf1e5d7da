/** The folder of a tiny model, and an engine whose results a test can compute by hand. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Ref } from '../../src/schemas/generated/protocol';
import type { Engine, EngineMaker } from '../../src/training/engine';

const PERCEPTRON = JSON.parse(
  readFileSync(`${import.meta.dirname}/../../../artifacts/perceptron/manifest.json`, 'utf-8'),
) as object;

export type Bytes = Uint8Array<ArrayBuffer>;
export const utf8 = (text: string): Bytes => new TextEncoder().encode(text);
export const rawFloats = (...values: number[]): Bytes => new Uint8Array(Float32Array.from(values).buffer);
export const refOf = (bytes: Bytes): Ref => ({
  size: bytes.length,
  sha256: createHash('sha256').update(bytes).digest('hex'),
});

export const CLASSES = ['cat', 'dog', 'eel'];
export const BIASES = [0.5, -1, 2];

/** Return the files of a model by their paths. It takes 3 values, and each forward pass takes 2 examples. */
export function toyFolder(changes: object = {}): Record<string, Bytes> {
  const contents = {
    trainable: rawFloats(...BIASES),
    step: utf8('the step'),
    checkpoint: utf8('old parameters'),
    optimizer_model: utf8('an optimizer'),
  };
  const files = Object.entries(contents).map(([role, bytes]) => [role, { path: `parts/${role}`, ...refOf(bytes) }]);
  const manifest = {
    ...PERCEPTRON,
    name: 'toy',
    kind: 'vectors',
    model: { values: 3, classes: CLASSES },
    trainable: [{ name: 'bias', shape: [3], offset: 0 }],
    trainable_count: 3,
    files: Object.fromEntries(files) as object,
    engines: { step: ['step'], 'ort-training': ['step', 'optimizer_model'] },
    step: { features: [3], outputs: [3], state: 0, anchored: false },
    memory: { parameters: 12, forward_per_image: 2 ** 24, step_per_image: 12 },
    ...changes,
  };
  const parts = Object.entries(contents).map(([role, bytes]) => [`parts/${role}`, bytes] as const);
  return { 'manifest.json': utf8(JSON.stringify(manifest)), ...Object.fromEntries(parts) };
}

/** Its logits are the example plus the parameters. A step adds the learning rate to the parameter of each target. */
export class ToyEngine implements Engine {
  /** The first value of each example of each step, and the targets. */
  readonly steps: { firsts: number[]; targets: number[] }[] = [];
  /** Called before each step and prediction, so that a test can make them fail. */
  before: (work: 'step' | 'predict') => void = () => undefined;
  #values = new Float32Array();
  #rate = 0;

  readonly maker: EngineMaker = {
    opens: 'step',
    preference: 1,
    whyNot: async () => null,
    label: async () => this.name,
    measure: async () => ({ speed: 2, cpuSpeed: null }),
    open: async () => this,
  };

  constructor(readonly name = 'toy') {}

  async begin(base: Float32Array, learningRate: number): Promise<void> {
    this.#values = base.slice();
    this.#rate = learningRate;
  }

  async features(inputs: Float32Array<ArrayBuffer>): Promise<Float32Array<ArrayBuffer>> {
    return inputs;
  }

  async predict(features: Float32Array<ArrayBuffer>): Promise<Float32Array> {
    this.before('predict');
    return features.map((value, index) => value + this.#values[index % 3]!);
  }

  /** The loss is the first value of the batch. */
  async trainStep(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number> {
    this.before('step');
    this.steps.push({ firsts: [...features.filter((_, index) => index % 3 === 0)], targets: [...targets] });
    for (const target of targets) this.#values[target]! += this.#rate;
    return features[0]!;
  }

  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    return this.#values.slice();
  }

  async release(): Promise<void> {}
}
