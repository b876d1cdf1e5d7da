import { describe, expect, test } from 'vitest';
import type { Manifest } from '../../src/schemas/generated/manifest';
import { forwardBatch, memoryNeed, whyTooLarge } from '../../src/training/memory';

const file = (size: number) => ({ size, sha256: 'a'.repeat(64) });
const GIB = 2 ** 30;
const FILES = [file(6)];

function manifest(memory: Manifest['memory'], split = false): Manifest {
  const suffix = split ? file(7) : null;
  return {
    version: 1,
    kind: 'image-classification',
    name: 'vit',
    model: { image_size: 4, channels: 1, classes: ['a', 'b'], mean: [0.5], std: [0.5] },
    base: null,
    inputs: ['x', 'y'],
    outputs: ['loss', 'logits'],
    label_smoothing: 0,
    optimizer: {
      stateless: true,
      learning_rate: 0.1,
      learning_rate_initializer: 'rate',
      weight_decay: 0,
      clip_norm: null,
    },
    trainable_count: 1,
    trainable: [],
    files: {
      training_model: file(1),
      eval_model: file(2),
      checkpoint: file(3),
      optimizer_model: file(4),
      prefix_model: suffix,
      suffix_training_model: suffix,
      suffix_eval_model: suffix,
      suffix_checkpoint: suffix,
    },
    engines: {},
    prefix: split ? { input: 'x', output: 'h', shape: [3] } : null,
    step: null,
    memory,
  };
}

describe('the memory of a model', () => {
  test('includes parameters, files and the larger of forward pass and step', () => {
    const memory = { parameters: 1000, forward_per_image: 2 ** 29, step_per_image: 10 };
    expect(memoryNeed(manifest(memory), [file(1), file(5)], 7)).toBe(1000 + 6 + 2 ** 29);
    expect(memoryNeed(manifest({ ...memory, forward_per_image: 1, step_per_image: 2 ** 30 }), [file(6)], 7)).toBe(
      1006 + 7 * 2 ** 30,
    );
  });

  test('limits the images of a forward pass, but to no less than one', () => {
    const memory = { parameters: 1, forward_per_image: 2 ** 24, step_per_image: 1 };
    expect(forwardBatch(manifest(memory))).toBe(2);
    expect(forwardBatch(manifest({ ...memory, forward_per_image: 2 ** 24 + 1 }))).toBe(1);
    expect(forwardBatch(manifest({ ...memory, forward_per_image: 2 ** 40 }))).toBe(1);
  });

  test('is reported if the browser does not have enough', () => {
    const fits = manifest({ parameters: 3 * GIB, forward_per_image: 1, step_per_image: 1 });
    expect(whyTooLarge(fits, FILES, 7, undefined)).toBeNull();
    expect(whyTooLarge(fits, FILES, 7, 8)).toBeNull();
    expect(whyTooLarge(fits, FILES, 7, 2)).toContain(
      'needs about 3.0 GiB of memory to train, this browser has 2.0 GiB',
    );
    const large = manifest({ parameters: 4 * GIB, forward_per_image: 1, step_per_image: 1 });
    expect(whyTooLarge(large, FILES, 7, undefined)).toContain('native client');
  });
});
