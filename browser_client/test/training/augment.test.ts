import { describe, expect, test } from 'vitest';
import { sha256Hex } from '../../src/objects/digest';
import type { AugmentationSpec } from '../../src/schemas/generated/protocol';
import { augment } from '../../src/training/augment';
import { mix } from '../../src/training/random';
import { bytes, pattern, vectors } from '../vectors';

interface Case {
  name: string;
  shape: [number, number, number, number];
  indices: number[];
  copies: number;
  seed: number;
  spec: AugmentationSpec;
  sha256: string;
  batches: string | null;
}

const cases = vectors<Case[]>('augment');

function batches({ shape, indices, copies, seed, spec }: Case): Uint8Array<ArrayBuffer> {
  const images = pattern(shape);
  const parts = indices.map((index) => augment(images, index, copies, seed, spec).data);
  return Uint8Array.from(Buffer.concat(parts));
}

describe('augmentation', () => {
  test.each(cases)('computes the same bytes as Python: $name', async (example) => {
    const computed = batches(example);
    if (example.batches !== null) expect(computed).toEqual(bytes(example.batches));
    expect(await sha256Hex(computed)).toBe(example.sha256);
  });

  test('returns another batch for another seed', async () => {
    const example = cases[0]!;
    expect(await sha256Hex(batches({ ...example, seed: example.seed + 1 }))).not.toBe(example.sha256);
  });

  test('hashes to unsigned 32-bit numbers', () => {
    for (const value of [0, 1, 0x7fffffff, 0x80000000, 0xffffffff]) {
      expect(mix(value)).toBeGreaterThanOrEqual(0);
      expect(mix(value)).toBeLessThan(2 ** 32);
    }
  });

  test('rejects sides and copies beyond the limits', () => {
    const { spec } = cases[0]!;
    expect(() => augment(pattern([1, 1025, 1, 1]), 0, 1, 0, spec)).toThrow(RangeError);
    expect(() => augment(pattern([1, 2, 2, 1]), 0, 64, 0, spec)).toThrow(RangeError);
  });
});
