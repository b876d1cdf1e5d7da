import { expect, test } from 'vitest';
import { taskTypeOf } from '../../../src/training/kind';
import { shardWith } from '../../vectors';

test('regression predicts the level next to the estimate, and trains on the levels of its labels', () => {
  const levels = [-1, 0, 0.5, 2];
  const kind = taskTypeOf({ kind: 'regression' })({ values: 1, quantity: null, classes: levels.map(String) });
  const outputs = [0.1, 7].flatMap((estimate) => levels.map((level) => -((estimate - level) ** 2)));
  expect(kind.predictions(Float32Array.from(outputs), 2)).toEqual([1, 3]);
  const shard = kind.decode(shardWith('vectors', 'F32', [2, 1], new Uint8Array(Float32Array.of(3, 4).buffer)));
  const task = { labels: [2, 3], seed: 1 } as unknown as Parameters<typeof shard.batches>[1];
  const spec = { batch_size: 10 } as unknown as Parameters<typeof shard.batches>[2];
  const [batch] = [...shard.batches([0, 1], task, spec)];
  expect([...batch!.targets].sort()).toEqual([2, 3]);
});
