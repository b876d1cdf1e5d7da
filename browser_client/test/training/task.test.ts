import { afterEach, describe, expect, test, vi } from 'vitest';
import { parseJson } from '../../src/schemas/checks';
import { type Task, TaskSpec } from '../../src/schemas/generated/protocol';
import { augment } from '../../src/training/augment';
import type { Engine } from '../../src/training/engine';
import { taskTypeOf } from '../../src/training/kind';
import { pixelTable, toPixelValues } from '../../src/training/kinds/image_classification';
import type { Images } from '../../src/training/shards';
import { REPORT_MS, runTask, type TaskInputs, type TaskProgress } from '../../src/training/task';
import { shardOf, vectors } from '../vectors';

const SPEC = parseJson(JSON.stringify(vectors<{ spec: unknown }>('protocol').spec), TaskSpec, 'spec');
const TABLE = pixelTable([0.5], [0.5]);
const KIND = taskTypeOf({ kind: 'image-classification' })({
  image_size: 6,
  channels: 1,
  classes: ['a', 'b', 'c'],
  mean: [0.5],
  std: [0.5],
});
const BASE = Float32Array.of(1, 2, 3);
const data = Uint8Array.from({ length: 5 * 36 }, (_, k) => (k * 31) % 256);
const IMAGES: Images = { count: 5, height: 6, width: 6, channels: 1, data };

/** Predicts class 1 for every image (classes 1 and 2 tie), and adds 0.5 to each parameter in each step. */
class FakeEngine implements Engine {
  rate = NaN;
  readonly predicted: number[] = [];
  readonly steps: { pixels: Float32Array; targets: readonly number[] }[] = [];
  #values = Float32Array.of(NaN, NaN, NaN);

  async begin(base: Float32Array, learningRate: number): Promise<void> {
    this.rate = learningRate;
    this.#values = Float32Array.from(base);
  }
  async features(pixels: Float32Array<ArrayBuffer>, _count = 0): Promise<Float32Array<ArrayBuffer>> {
    return pixels;
  }
  async predict(_: Float32Array, count: number): Promise<Float32Array> {
    this.predicted.push(count);
    return Float32Array.from({ length: 3 * count }, (__, k) => (k % 3 === 0 ? 0 : 5));
  }
  async trainStep(pixels: Float32Array, targets: readonly number[]): Promise<number> {
    this.steps.push({ pixels, targets });
    this.#values = this.#values.map((value) => value + 0.5);
    return this.steps.length;
  }
  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    return Float32Array.from(this.#values);
  }
  async release(): Promise<void> {}
}

async function run(
  labels: Task['labels'],
  changes: Partial<TaskSpec> = {},
  kind = KIND,
  keptValues?: number,
  last = 99,
  more: Partial<TaskInputs> = {},
  engine = new FakeEngine(),
) {
  const progress: TaskProgress[] = [];
  const ref = { size: 1, sha256: 'a'.repeat(64) };
  const task: Task = {
    run: 'r',
    round: 1,
    user: 'u',
    shard: ref,
    labels,
    spec: ref,
    seed: 77,
    epochs: null,
    state: null,
    holder: null,
    weights: [],
  };
  const shard = KIND.decode(shardOf(IMAGES));
  const inputs = { task, spec: { ...SPEC, augmentations: 2, ...changes }, shard, base: BASE, keptValues, ...more };
  const onProgress = (event: TaskProgress) => void progress.push(event);
  const result = await runTask(inputs, kind, engine, onProgress, () => engine.steps.length > last);
  return { engine, progress, result };
}

describe('a task', () => {
  test('trains on misclassified images and their copies, in the order of the shard', async () => {
    const { engine, result } = await run([1, 0, null, 2, 1]);
    expect(engine.predicted).toEqual([5]);
    expect(engine.steps.map(({ targets }) => targets)).toEqual([
      [0, 0, 0],
      [2, 2, 2],
    ]);
    expect(engine.rate).toBe(SPEC.learning_rate);
    const expected = [1, 3].map((index) => toPixelValues(augment(IMAGES, index, 2, 77, SPEC.augmentation), TABLE));
    expect(engine.steps.map(({ pixels }) => pixels)).toEqual(expected);
    expect([...result.delta]).toEqual([1, 1, 1]);
    expect(result.metrics).toMatchObject({
      predictions: [1, 1, 1, 1, 1],
      examples: 4,
      mismatched_images: 2,
      trained_images: 6,
      loss_first: 1,
      loss_last: 2,
    });
  });

  test('converts large datasets in parts, with the same result', async () => {
    const labels = [2, 2, null, 1, 0];
    const whole = await run(labels, { epochs: 2 });
    const parts = await run(labels, { epochs: 2 }, KIND, 2 * 36);
    expect(parts.engine.steps).toEqual(whole.engine.steps);
    expect(parts.result.metrics.predictions).toEqual(whole.result.metrics.predictions);
  });

  test('repeats all misclassified images in each epoch', async () => {
    const { engine, progress, result } = await run([0, 1, 1, 1, 2], { epochs: 3 });
    expect(engine.steps.map(({ targets }) => targets[0])).toEqual([0, 2, 0, 2, 0, 2]);
    expect(result.metrics.trained_images).toBe(18);
    expect(progress.map(({ phase, trained_images, loss }) => [phase, trained_images, loss])).toEqual([
      ['predict', 0, null],
      ...[1, 2, 3, 4, 5, 6].map((step) => ['train', 3 * step, step]),
    ]);
    expect(progress.at(-1)?.share).toBe(1);
  });

  test.each([0, 1, 3, 5])('ends after step %i if it is over then', async (last) => {
    const { engine, result } = await run([0, 1, 1, 1, 2], { epochs: 3 }, KIND, undefined, last);
    expect(engine.steps.length).toBe(last + 1);
    expect(result.metrics.trained_images).toBe(3 * (last + 1));
    expect([...result.delta]).toEqual(Array(3).fill(0.5 * (last + 1)));
  });

  test('returns a delta of zeros if every prediction is correct', async () => {
    const { engine, result } = await run([1, 1, null, 1, 1]);
    expect(engine.steps).toEqual([]);
    expect([...result.delta]).toEqual([0, 0, 0]);
    expect(result.metrics).toMatchObject({ loss_first: null, loss_last: null, trained_images: 0, examples: 4 });
  });

  test('predicts examples with many outputs in several parts', async () => {
    const { engine, result } = await run([1, 1, null, 1, 1], {}, { ...KIND, predictBatchSize: 2 });
    expect(engine.predicted).toEqual([2, 2, 1]);
    expect(result.metrics.predictions).toEqual([1, 1, 1, 1, 1]);
  });

  describe('on a slow device', () => {
    afterEach(() => void vi.useRealTimers());

    test('reports progress while the frozen layers process examples and their copies', async () => {
      vi.useFakeTimers({ toFake: ['performance'] });
      const slow = new FakeEngine();
      slow.features = async (inputs, count = 0) => {
        vi.advanceTimersByTime(count * REPORT_MS);
        return inputs.slice();
      };
      const { progress } = await run(
        [1, 0, null, 2, 1],
        { augmentations: 3 },
        KIND,
        undefined,
        99,
        {
          atOnce: 2,
        },
        slow,
      );
      const seen = progress.map(({ phase, images_seen, mismatched_images, trained_images }) => {
        return [phase, images_seen, mismatched_images, trained_images];
      });
      expect(seen).toEqual([
        ['predict', 2, 1, 0],
        ['predict', 4, 2, 0],
        ['predict', 5, 2, 0],
        ['train', 5, 2, 0],
        ['train', 5, 2, 4],
        ['train', 5, 2, 4],
        ['train', 5, 2, 8],
      ]);
    });
  });

  test('rejects a wrong number of labels', async () => {
    await expect(run([1, 1])).rejects.toThrow('2 labels for 5 examples');
  });
});
