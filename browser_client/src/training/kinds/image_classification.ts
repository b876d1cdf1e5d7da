/**
 * The task type for image classification. It turns a user's images into the model's standardised inputs, and into the
 * batches of an epoch. There are two ways to train. Without a `batch_size` in the spec, each step takes one image and
 * its augmented copies. With one, each step takes this many different images, without copies.
 */
import { CheckError } from '../../schemas/checks';
import { FROM_IMAGES, SHORTCUTS } from '../../schemas/generated/constants';
import type { Task, TaskSpec } from '../../schemas/generated/protocol';
import { augment } from '../augment';
import { crc32 } from '../crc32';
import type { Batch, OpenKind } from '../kind';
import { argmax, predictBatchSize } from '../logits';
import { plainBatches } from '../selection';
import { type Images, readImages, sliceImages } from '../shards';
import type { Thinning } from '../vit/encoder';

/** What each thinning adds to the key of cached copies. */
const IN_RECIPE = { 1: [], 2: ['thinned'], 4: ['thinned to a quarter'] };

export const openKind: OpenKind = (model) => {
  if (!('mean' in model)) throw new CheckError('manifest.model: not an image model');
  const table = pixelTable(model.mean, model.std);
  return {
    predictBatchSize: predictBatchSize(model.classes.length),
    decode(bytes) {
      const images = readImages(bytes);
      if (images.channels !== table.length) {
        throw new CheckError(`shard: images of ${images.channels} channels for a model of ${table.length}`);
      }
      return {
        count: images.count,
        exhibit: { type: 'images', pictures: images },
        inputs: (start = 0, end = images.count) => toPixelValues(sliceImages(images, start, end), table),
        batches: (chosen, task, spec) =>
          spec.batch_size === null
            ? augmentedBatches(images, table, chosen, task, spec)
            : plainBatches(chosen, task, spec),
      };
    },
    predictions: (outputs, count) => argmax(outputs, count, model.classes.length),
  };
};

/**
 * Return a batch for each chosen image: the image and `spec.augmentations` copies, all with its label.
 *
 * The special seed `FROM_IMAGES` gives an image the same copies in every round. With that seed, the other labelled
 * images follow, one in each batch, so that the model forgets less of what it knows. A batch's `repeated` is the number
 * of its examples that do not count as trained: these other images, and duplicates.
 */
function* augmentedBatches(
  images: Images,
  table: readonly Float32Array[],
  chosen: readonly number[],
  task: Task,
  spec: TaskSpec,
): Iterable<Batch> {
  const { augmentations: copyCount, augmentation: limits } = spec;
  const hasFixedCopies = task.seed === FROM_IMAGES;
  // The setting `corrections` can thin the copies, which means that a Vision Transformer skips some patches.
  const thinning = hasFixedCopies && copyCount > 0 ? (SHORTCUTS[spec.corrections].thinning as Thinning) : 1;
  // The outputs of the frozen layers for fixed copies are cached under the image and this description.
  const recipe = JSON.stringify([copyCount, limits, ...IN_RECIPE[thinning]]);
  // Thinned copies are less like their image, so the batch has the image once for each copy: half of the step's weight.
  const originalCount = thinning > 1 ? copyCount : 1;
  for (const index of chosen) {
    yield {
      indices: new Array<number>(originalCount).fill(index),
      // This is a getter because making the copies takes longer than the rest of the step. It is not called if the
      // outputs of the frozen layers for them are cached.
      get generatedInputs() {
        return toPixelValues(copiesOf(images, index, task, spec), table);
      },
      generatedCount: copyCount,
      targets: new Array<number>(originalCount + copyCount).fill(task.labels[index]!),
      ...(hasFixedCopies && { recipe, thinning, repeated: originalCount - 1 }),
    };
  }
  if (!hasFixedCopies || copyCount === 0 || chosen.length === 0) return;
  // Rehearse the labelled images that were not chosen.
  for (const [index, label] of task.labels.entries()) {
    if (label === null || chosen.includes(index)) continue;
    const nothing = { generatedInputs: new Float32Array(), generatedCount: 0 };
    yield { indices: [index], ...nothing, targets: [label], repeated: 1 };
  }
}

/**
 * Return the augmented copies of an image. They differ from round to round, unless the task's seed is `FROM_IMAGES`.
 * Then the image's checksum is their seed, so that the frozen layers need to process them only once.
 */
function copiesOf(images: Images, index: number, { seed }: Task, spec: TaskSpec): Images {
  const { augmentations: copyCount, augmentation: limits } = spec;
  const image = sliceImages(images, index, index + 1);
  const batch =
    seed === FROM_IMAGES
      ? augment(image, 0, copyCount, crc32(image.data), limits)
      : augment(images, index, copyCount, seed, limits);
  // The first image is the original.
  return sliceImages(batch, 1, batch.count);
}

/**
 * Return a table for each channel with the model's input for each of the 256 bytes. It is computed in float64 and
 * rounded once to float32, so that it is identical to that of Python (tests/vectors/pixels.json).
 */
export function pixelTable(mean: readonly number[], std: readonly number[]): Float32Array[] {
  return mean.map((centre, channel) => {
    const standardised = (byte: number): number => (byte / 255 - centre) / std[channel]!;
    return Float32Array.from({ length: 256 }, (_, byte) => standardised(byte));
  });
}

/** Convert images [count, height, width, channels] to pixel values [count, channels, height, width]. */
export function toPixelValues(images: Images, table: readonly Float32Array[]): Float32Array<ArrayBuffer> {
  const { count, height, width, channels, data } = images;
  const plane = height * width;
  const out = new Float32Array(count * channels * plane);
  for (let image = 0; image < count; image++) {
    for (let channel = 0; channel < channels; channel++) {
      const values = table[channel]!;
      const to = (image * channels + channel) * plane;
      const from = image * plane * channels + channel;
      for (let pixel = 0; pixel < plane; pixel++) out[to + pixel] = values[data[from + pixel * channels]!]!;
    }
  }
  return out;
}
