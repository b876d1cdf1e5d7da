import { describe, expect, test } from 'vitest';
import { parseJson } from '../../src/schemas/checks';
import { type Task, TaskSpec } from '../../src/schemas/generated/protocol';
import type { Engine } from '../../src/training/engine';
import { taskTypeOf } from '../../src/training/kind';
import { runTask, type TaskInputs, type TaskProgress } from '../../src/training/task';
import { shardWith, vectors } from '../vectors';

const SPEC = parseJson(JSON.stringify(vectors<{ spec: unknown }>('protocol').spec), TaskSpec, 'spec');
const KIND = taskTypeOf({ kind: 'vectors' })({ values: 1, quantity: null, classes: ['a', 'b'] });
const BASE = Float32Array.of(1, 2, 4);
const RATE = 0.5;

/** Takes SGD steps on half the sum of the squared parameters. Its gradient is the parameters. */
class Bowl implements Engine {
  /** The parameters before each step. */
  readonly seen: number[][] = [];
  #values = new Float32Array();
  #rate = NaN;

  async begin(base: Float32Array, rate: number): Promise<void> {
    this.#values = new Float32Array(base);
    this.#rate = rate;
  }
  async features(inputs: Float32Array<ArrayBuffer>): Promise<Float32Array<ArrayBuffer>> {
    return inputs;
  }
  async predict(_: Float32Array, count: number): Promise<Float32Array> {
    return new Float32Array(2 * count);
  }
  async trainStep(): Promise<number> {
    this.seen.push([...this.#values]);
    this.#values = this.#values.map((value) => value - this.#rate * value);
    return this.#values[0]!;
  }
  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    return new Float32Array(this.#values);
  }
  async release(): Promise<void> {}
}

/** Train on `examples` examples, one in each step. */
async function train(
  changes: Partial<TaskSpec>,
  { epochs = null, examples = 2, ...more }: Partial<TaskInputs> & { epochs?: number | null; examples?: number } = {},
  isOver?: () => boolean,
) {
  const ref = { size: 1, sha256: 'a'.repeat(64) };
  const labels = Array<number>(examples).fill(1);
  const task: Task = {
    run: 'r',
    round: 1,
    user: 'u',
    shard: ref,
    labels,
    spec: ref,
    seed: 7,
    epochs,
    state: null,
    holder: null,
    weights: [],
  };
  const shard = KIND.decode(shardWith('vectors', 'F32', [examples, 1], new Uint8Array(4 * examples)));
  const plain = { learning_rate: RATE, augmentations: 0, batch_size: 1, epochs: 1, kind: 'vectors' };
  const spec: TaskSpec = { ...SPEC, ...plain, ...changes };
  const engine = new Bowl();
  const progress: TaskProgress[] = [];
  const inputs = { task, spec, shard, base: BASE, ...more };
  const result = await runTask(inputs, KIND, engine, (event) => void progress.push(event), isOver);
  return { ...result, delta: [...result.delta], state: result.state && [...result.state], engine, progress };
}

describe('a task', () => {
  test('without a method takes the steps of the engine and leaves no state', async () => {
    const { delta, state } = await train({});
    expect(delta).toEqual([-0.75, -1.5, -3]);
    expect(state).toBeNull();
  });

  test('with momentum repeats a part of the step before', async () => {
    // The first step is 1 · 0.5. The second one is 0.5 · 0.5 for the gradient, and half of the first.
    expect((await train({ momentum: 0.5 })).delta[0]).toBe(-(0.5 + 0.25 + 0.25));
  });

  test('with weight decay also shrinks the parameters', async () => {
    expect((await train({ weight_decay: 0.5 }, { examples: 1 })).delta).toEqual([-0.75, -1.5, -3]);
  });

  test('with the proximal term stays nearer to the round’s model', async () => {
    // The second step is 0.5 · 0.5 down, and 0.5 · 1 · 0.5 back towards 1.
    expect((await train({ proximal: 1 })).delta[0]).toBe(-0.5);
  });

  test('trains for the epochs of a straggler', async () => {
    const { metrics } = await train({ epochs: 5 }, { epochs: 2 });
    expect(metrics.trained_images).toBe(4);
  });
});

describe('control variates', () => {
  test('correct the steps, and the user’s follows from the training', async () => {
    const [control, state] = [Float32Array.of(1, 0, 0), Float32Array.of(0, 0, 2)];
    const result = await train({ has_control: true }, { control, state, examples: 1 });
    expect(result.delta).toEqual([-1, -1, -1]);
    // The user's minus the server's control variate, and the change for a learning rate of 1.
    expect(result.state).toEqual([-1 + 2, 0 + 2, 2 + 2]);
  });

  test('are zeros in the beginning', async () => {
    expect((await train({ has_control: true }, { examples: 1 })).state).toEqual([1, 2, 4]);
  });

  test('stay the same without a step', async () => {
    const state = Float32Array.of(1, 2, 3);
    expect((await train({ has_control: true }, { state, examples: 0 })).state).toEqual([1, 2, 3]);
    expect((await train({ has_control: true }, { examples: 0 })).state).toEqual([0, 0, 0]);
  });
});

describe('personal parameters', () => {
  const personal = [[1, 2]] as const;

  test('continue from the user’s state and are not uploaded in the update', async () => {
    const state = Float32Array.of(0, 8, 0);
    const { delta, engine, state: after } = await train({ personal: ['head'] }, { personal, state, examples: 1 });
    expect(engine.seen).toEqual([[1, 8, 4]]);
    expect(delta).toEqual([-0.5, 0, -2]);
    expect(after).toEqual([0, 4, 0]);
  });

  test('begin with those of the round’s model', async () => {
    const { delta, state } = await train({ personal: ['head'] }, { personal, examples: 1 });
    expect(delta).toEqual([-0.5, 0, -2]);
    expect(state).toEqual([0, 1, 0]);
  });
});

describe('a personal model', () => {
  test('trains in the same steps after the normal training, near the round’s model', async () => {
    const state = Float32Array.of(3, 2, 4);
    const { delta, engine, metrics, progress, state: after } = await train({ ditto: 1 }, { state, examples: 1 });
    expect(delta).toEqual([-0.5, -1, -2]);
    expect(engine.seen).toEqual([
      [1, 2, 4],
      [3, 2, 4],
    ]);
    expect(after).toEqual([3 - 1.5 - 1, 1, 2]);
    expect(metrics).toMatchObject({ trained_images: 1, losses: [0.5] });
    expect(progress.map(({ share, trained_images }) => [share, trained_images])).toEqual([
      [0, 0],
      [0.5, 1],
      [1, 1],
    ]);
  });

  test('begins with the round’s model, and stays there without a step', async () => {
    expect((await train({ ditto: 1 }, { examples: 1 })).state).toEqual([0.5, 1, 2]);
    expect((await train({ ditto: 1 }, { examples: 0 })).state).toEqual([1, 2, 4]);
  });

  test('takes no more steps than the time limit left to the normal training', async () => {
    const { engine } = await train({ ditto: 1, epochs: 3 }, { examples: 3 }, () => true);
    expect(engine.seen.length).toBe(2);
  });
});
