import { describe, expect, test } from 'vitest';
import { parseJson } from '../../src/schemas/checks';
import type { Manifest } from '../../src/schemas/generated/manifest';
import { type Task, TaskSpec } from '../../src/schemas/generated/protocol';
import type { Engine } from '../../src/training/engine';
import { taskTypeOf } from '../../src/training/kind';
import { runTask } from '../../src/training/task';
import { personalRanges } from '../../src/training/user_state';
import { bytes, floats, vectors } from '../vectors';

interface Case {
  readonly name: string;
  readonly model: Manifest['model'];
  readonly tensors: Manifest['trainable'];
  readonly spec: unknown;
  readonly shard: string;
  readonly task: Pick<Task, 'labels' | 'seed' | 'epochs'>;
  readonly base: string;
  readonly state: string | null;
  readonly control: string | null;
  readonly targets: string;
  readonly steps_taken: number;
  readonly trained: number;
  readonly delta: string;
  readonly new_state: string | null;
}

/** Moves the parameters an eighth of the way to a target in each step, like the engine in tests/vectors/local_steps.py. */
class EngineWithTargets implements Engine {
  taken = 0;
  #parameters = new Float32Array();

  constructor(private readonly targets: Float32Array) {}

  async begin(base: Float32Array): Promise<void> {
    this.#parameters = new Float32Array(base);
  }
  async features(inputs: Float32Array<ArrayBuffer>): Promise<Float32Array<ArrayBuffer>> {
    return inputs;
  }
  async predict(_: Float32Array, count: number): Promise<Float32Array> {
    return Float32Array.from({ length: 2 * count }, (__, at) => (at + 1) % 2);
  }
  async trainStep(): Promise<number> {
    const row = (this.taken++ * this.#parameters.length) % this.targets.length;
    this.#parameters = this.#parameters.map(
      (value, at) => value + Math.fround(Math.fround(this.targets[row + at]! - value) * 0.125),
    );
    return 1;
  }
  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    return new Float32Array(this.#parameters);
  }
  async release(): Promise<void> {}
}

const base64 = (values: Float32Array | null): string | null =>
  values && Buffer.from(values.buffer, values.byteOffset, values.byteLength).toString('base64');

describe('the methods of clients compute the same bits as in Python', () => {
  test.each(vectors<Case[]>('local_steps'))('$name', async (example) => {
    const spec = parseJson(JSON.stringify(example.spec), TaskSpec, 'spec');
    const kind = taskTypeOf(spec)(example.model);
    const ref = { size: 1, sha256: 'a'.repeat(64) };
    const task: Task = {
      run: 'r',
      round: 1,
      user: 'u',
      shard: ref,
      spec: ref,
      state: null,
      holder: null,
      weights: [],
      ...example.task,
    };
    const engine = new EngineWithTargets(floats(example.targets));
    const inputs = {
      task,
      spec,
      shard: kind.decode(bytes(example.shard)),
      base: floats(example.base),
      state: example.state === null ? null : floats(example.state),
      control: example.control === null ? null : floats(example.control),
      personal: personalRanges(example.tensors, spec.personal),
    };
    const { delta, state, metrics } = await runTask(inputs, kind, engine, () => undefined);
    expect(base64(delta)).toBe(example.delta);
    expect(base64(state)).toBe(example.new_state);
    expect(engine.taken).toBe(example.steps_taken);
    expect(metrics.trained_images).toBe(example.trained);
  });
});
