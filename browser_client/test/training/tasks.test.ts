import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { parseJson } from '../../src/schemas/checks';
import type { Manifest } from '../../src/schemas/generated/manifest';
import { type Task, TaskSpec } from '../../src/schemas/generated/protocol';
import type { Engine } from '../../src/training/engine';
import { taskTypeOf } from '../../src/training/kind';
import { runTask, type TaskProgress } from '../../src/training/task';
import { bytes, floats, vectors } from '../vectors';

interface Step {
  readonly examples: number;
  readonly features: string;
  readonly targets: readonly number[];
}

interface Case {
  readonly name: string;
  readonly model: Manifest['model'];
  readonly spec: unknown;
  readonly shard: string;
  readonly labels: Task['labels'];
  readonly seed: number;
  readonly outputs: string;
  readonly steps: readonly Step[];
  readonly trained: readonly number[];
  readonly metrics: object;
}

/** Returns fixed outputs and records the training steps, like the engine in make_vectors.py. */
class RecordingEngine implements Engine {
  readonly steps: Omit<Step, 'examples'>[] = [];

  constructor(private readonly outputs: Float32Array) {}

  async begin(): Promise<void> {}
  async features(inputs: Float32Array<ArrayBuffer>): Promise<Float32Array<ArrayBuffer>> {
    return inputs;
  }
  async predict(): Promise<Float32Array> {
    return this.outputs;
  }
  async trainStep(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number> {
    const digest = createHash('sha256').update(new Uint8Array(features.buffer)).digest('hex');
    this.steps.push({ features: digest, targets });
    return this.steps.length;
  }
  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    return new Float32Array(3);
  }
  async release(): Promise<void> {}
}

describe('a task has the same steps as in Python', () => {
  test.each(vectors<Case[]>('tasks'))('$name', async (example) => {
    const spec = parseJson(JSON.stringify(example.spec), TaskSpec, 'spec');
    const kind = taskTypeOf(spec)(example.model);
    const ref = { size: 1, sha256: 'a'.repeat(64) };
    const task: Task = {
      run: 'r',
      round: 1,
      user: 'u',
      shard: ref,
      labels: example.labels,
      spec: ref,
      seed: example.seed,
      epochs: null,
      state: null,
      holder: null,
      weights: [],
    };
    const engine = new RecordingEngine(floats(example.outputs));
    const progress: TaskProgress[] = [];
    const inputs = { task, spec, shard: kind.decode(bytes(example.shard)), base: new Float32Array(3) };
    const { metrics } = await runTask(inputs, kind, engine, (event) => void progress.push(event));
    expect(engine.steps).toEqual(example.steps.map(({ features, targets }) => ({ features, targets })));
    expect(metrics).toMatchObject({ ...example.metrics, trained_images: example.trained.at(-1) });
    expect(progress.map(({ trained_images }) => trained_images)).toEqual(example.trained);
    expect(progress.map(({ share }) => share)).toEqual(
      example.trained.map((trained) => trained / example.trained.at(-1)!),
    );
  });
});
