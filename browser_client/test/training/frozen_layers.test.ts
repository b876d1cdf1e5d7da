import { expect, test } from 'vitest';
import { MemoryFeatures } from '../../src/objects/feature_cache';
import type { Manifest } from '../../src/schemas/generated/manifest';
import { FrozenLayers, nameLayers } from '../../src/training/frozen_layers';
import type { Shard } from '../../src/training/kind';

/** Frozen layers that return the double of each value, and record the inputs that they process. */
function doubling() {
  const processed: number[][] = [];
  const features = async (inputs: Float32Array<ArrayBuffer>): Promise<Float32Array<ArrayBuffer>> => {
    processed.push([...inputs]);
    return inputs.map((value) => 2 * value);
  };
  return { processed, features };
}

test('frozen layers process only the examples that they have not processed before', async () => {
  const engine = doubling();
  const layers = new FrozenLayers(engine, 'layers', new MemoryFeatures());
  expect([...(await layers.features(Float32Array.of(1, 2, 3, 4), 2))]).toEqual([2, 4, 6, 8]);
  expect([...(await layers.features(Float32Array.of(5, 6, 3, 4, 7, 8), 3))]).toEqual([10, 12, 6, 8, 14, 16]);
  expect([...(await layers.features(Float32Array.of(7, 8, 1, 2), 2))]).toEqual([14, 16, 2, 4]);
  expect(engine.processed).toEqual([
    [1, 2, 3, 4],
    [5, 6, 7, 8],
  ]);
});

test('generated examples are computed once for each original and recipe', async () => {
  const layers = new FrozenLayers(doubling(), 'layers', new MemoryFeatures());
  const [a, b] = [Float32Array.of(1), Float32Array.of(2)];
  let computed = 0;
  const compute = async () => Float32Array.of(++computed);
  const found = [];
  for (const [original, recipe] of [
    [a, 'flip'],
    [b, 'flip'],
    [a, 'turn'],
    [a, 'flip'],
    [b, 'flip'],
  ] as const) {
    found.push(...(await layers.ofGenerated(original, recipe, compute)));
  }
  expect(found).toEqual([1, 2, 3, 1, 2]);
});

test('a later task finds the features of a shard by its id, and own examples share none', async () => {
  const results = new MemoryFeatures();
  let computed = 0;
  const found = [];
  for (const id of ['a', 'b', 'a', undefined, undefined]) {
    const layers = new FrozenLayers(doubling(), 'layers', results);
    found.push(...(await layers.ofShard({ id } as Shard, '0 6', async () => Float32Array.of(++computed))));
  }
  expect(found).toEqual([1, 2, 1, 3, 4]);
});

test('frozen layers do not use the results of others', async () => {
  const [engine, results] = [doubling(), new MemoryFeatures()];
  for (const name of ['first', 'second']) {
    await new FrozenLayers(engine, name, results).features(Float32Array.of(1), 1);
  }
  expect(engine.processed).toEqual([[1], [1]]);
});

test('results in memory replace the oldest ones at the limit', async () => {
  const results = new MemoryFeatures(8);
  const values = Float32Array.of(1);
  await results.put([{ name: 'a', values }]);
  await results.put([{ name: 'a', values }]);
  await results.put([{ name: 'b', values }]);
  expect(await results.get(['a', 'b'])).toEqual([values, values]);
  await results.put([{ name: 'c', values }]);
  expect(await results.get(['a', 'b', 'c'])).toEqual([null, values, values]);
});

test('the name of frozen layers depends on their files and on the engine', async () => {
  const file = (letter: string) => ({ size: 1, sha256: letter.repeat(64) });
  const nameOf = (prefix: string, step: string, label = 'wasm', forward_per_image = 2 ** 20) => {
    const files = new Map([
      ['prefix', file(prefix)],
      ['step', file(step)],
      ['weights', file('w')],
    ]);
    return nameLayers({ memory: { forward_per_image } } as Manifest, files, label);
  };
  const name = await nameOf('a', 'b');
  expect(name).toMatch(/^[0-9a-f]{64}$/);
  expect(await nameOf('a', 'c')).toBe(name);
  expect(await nameOf('b', 'b')).not.toBe(name);
  expect(await nameOf('a', 'b', 'webgpu')).not.toBe(name);
  expect(await nameOf('a', 'b', 'wasm', 2 ** 20 - 1)).toBeNull();
});

test('a model without frozen layers has no name for them', async () => {
  const files = new Map([['weights', { size: 1, sha256: 'a'.repeat(64) }]]);
  expect(await nameLayers({ memory: { forward_per_image: 2 ** 30 } } as Manifest, files, 'wasm')).toBeNull();
});
