import { describe, expect, test } from 'vitest';
import { sha256Hex } from '../../../src/objects/digest';
import { parseJson } from '../../../src/schemas/checks';
import { type AugmentationSpec, type Task, TaskSpec } from '../../../src/schemas/generated/protocol';
import { augment } from '../../../src/training/augment';
import { crc32 } from '../../../src/training/crc32';
import { taskTypeOf } from '../../../src/training/kind';
import { pixelTable, toPixelValues } from '../../../src/training/kinds/image_classification';
import { imageAt, type Images } from '../../../src/training/shards';
import { pattern, shardOf, vectors } from '../../vectors';

const SPEC = parseJson(JSON.stringify(vectors<{ spec: unknown }>('protocol').spec), TaskSpec, 'spec');
const MODEL = { image_size: 6, channels: 1, classes: ['a', 'b', 'c'], mean: [0.5], std: [0.5] };
const TABLE = pixelTable([0.5], [0.5]);
const IMAGES: Images = {
  count: 3,
  height: 6,
  width: 6,
  channels: 1,
  data: Uint8Array.from({ length: 3 * 36 }, (_, k) => (k * 31) % 256),
};
const ref = { size: 1, sha256: 'a'.repeat(64) };
const TASK: Task = {
  run: 'r',
  round: 1,
  user: 'u',
  shard: ref,
  labels: [0, 2, null],
  spec: ref,
  seed: 77,
  epochs: null,
  state: null,
  holder: null,
  weights: [],
};
const kind = taskTypeOf({ kind: 'image-classification' })(MODEL);

describe('kinds of task', () => {
  test('the default is image classification', () => {
    expect(taskTypeOf({ kind: 'image-classification' })).toBe(taskTypeOf({ kind: 'image-classification' }));
  });

  test('an unknown kind is rejected, and the known ones are listed', () => {
    expect(() => taskTypeOf({ kind: 'poetry' })).toThrow(
      expect.objectContaining({ code: 'task_kind_unknown', message: expect.stringContaining('image-classification') }),
    );
  });
});

describe('image classification', () => {
  test('decodes the images of a shard for the page and for the model', () => {
    const shard = kind.decode(shardOf(IMAGES));
    expect(shard.count).toBe(3);
    expect(shard.exhibit).toEqual({ type: 'images', pictures: IMAGES });
    expect(shard.inputs()).toEqual(toPixelValues(IMAGES, TABLE));
  });

  test('rejects images with another number of channels', () => {
    const colour = { ...IMAGES, channels: 3, width: 2 };
    expect(() => kind.decode(shardOf(colour))).toThrow('3 channels for a model of 1');
  });

  test('forms a step from an image and its augmented copies, all with its label', () => {
    const spec = { ...SPEC, augmentations: 2 };
    const steps = [...kind.decode(shardOf(IMAGES)).batches([1], TASK, spec)];
    const whole = toPixelValues(augment(IMAGES, 1, 2, 77, spec.augmentation), TABLE);
    expect(steps).toEqual([{ indices: [1], generatedInputs: whole.slice(36), generatedCount: 2, targets: [2, 2, 2] }]);
  });

  interface RepeatedCopies {
    readonly name: string;
    readonly shape: readonly [number, number, number, number];
    readonly index: number;
    readonly copies: number;
    readonly spec: AugmentationSpec;
    readonly checksum: number;
    readonly sha256: string;
  }

  test.each(vectors<RepeatedCopies[]>('repeated_copies'))(
    'with the seed 0, derives the copies from the image as Python does: $name',
    async ({ shape, index, copies, spec, checksum, sha256 }) => {
      const images = pattern(shape);
      const [mean, std] = [images, images].map(({ channels }) => Array<number>(channels).fill(0.5)) as [
        number[],
        number[],
      ];
      const model = { ...MODEL, channels: images.channels, mean, std };
      const shard = taskTypeOf({ kind: 'image-classification' })(model).decode(shardOf(images));
      const task = { ...TASK, seed: 0, labels: Array<number>(images.count).fill(1) };
      const [step] = shard.batches([index], task, { ...SPEC, augmentations: copies, augmentation: spec });
      expect(crc32(imageAt(images, index))).toBe(checksum);
      const batch = augment(
        { ...images, count: 1, data: imageAt(images, index) as Images['data'] },
        0,
        copies,
        checksum,
        spec,
      );
      expect(await sha256Hex(batch.data)).toBe(sha256);
      expect(step!.generatedInputs).toEqual(
        toPixelValues(batch, pixelTable(mean, std)).slice(imageAt(images, 0).length),
      );
    },
  );

  test('has a recipe for copies that are the same in every round, which depends on the augmentation', () => {
    const recipeOf = (seed: number, augmentations: number): string | undefined => {
      const [step] = kind.decode(shardOf(IMAGES)).batches([1], { ...TASK, seed }, { ...SPEC, augmentations });
      return step!.recipe;
    };
    expect(recipeOf(77, 2)).toBeUndefined();
    expect(recipeOf(0, 2)).toBe(recipeOf(0, 2));
    expect(recipeOf(0, 2)).not.toBe(recipeOf(0, 3));
  });

  test('predicts the first of equal logits', () => {
    expect(kind.predictions(Float32Array.of(1, 3, 3, -1, -2, -1), 2)).toEqual([1, 0]);
  });
});
