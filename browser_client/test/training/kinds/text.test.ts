import { describe, expect, test } from 'vitest';
import { taskTypeOf } from '../../../src/training/kind';
import { shardWith } from '../../vectors';

const MODEL = { tokens: 3, classes: ['a', 'b', ' '] };
const kind = taskTypeOf({ kind: 'text' })(MODEL);
const shard = (shape: number[], ids: number[]) =>
  shardWith('tokens', 'I32', shape, new Uint8Array(Int32Array.from(ids).buffer));

describe('text', () => {
  test('shows token windows as text and passes their ids to the model', () => {
    const opened = kind.decode(shard([2, 3], [0, 2, 1, 1, 1, 0]));
    expect(opened.exhibit).toEqual({ type: 'windows', texts: ['a b', 'bba'] });
    expect([...opened.inputs()]).toEqual([0, 2, 1, 1, 1, 0]);
  });

  test.each([
    ['windows of another length', [3, 2], [0, 0, 0, 0, 0, 0], 'windows of 2 tokens for a model of 3'],
    ['a token that is not in the vocabulary', [1, 3], [0, 3, 0], 'from 0 to 2'],
    ['a negative token', [1, 3], [0, -1, 0], 'from 0 to 2'],
  ])('rejects %s', (_, shape, ids, reason) => {
    expect(() => kind.decode(shard(shape, ids))).toThrow(reason);
  });

  test('rejects an image model, and image classification rejects a text model', () => {
    const images = { image_size: 1, channels: 1, classes: ['a', 'b'], mean: [0], std: [1] };
    expect(() => taskTypeOf({ kind: 'text' })(images)).toThrow('not a text model');
    expect(() => taskTypeOf({ kind: 'image-classification' })(MODEL)).toThrow('not an image model');
  });
});
