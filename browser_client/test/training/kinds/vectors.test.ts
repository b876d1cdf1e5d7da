import { describe, expect, test } from 'vitest';
import { taskTypeOf } from '../../../src/training/kind';
import { shardWith } from '../../vectors';

const kind = taskTypeOf({ kind: 'vectors' })({ values: 5, quantity: null, classes: ['a', 'b'] });
const shard = (shape: number[], values: number[]) =>
  shardWith('vectors', 'F32', shape, new Uint8Array(Float32Array.from(values).buffer));

describe('vectors', () => {
  test('are passed to the model unchanged, and shown as rows if they come from a table', () => {
    const opened = kind.decode(shard([2, 5], [-1, 0, 1, 0, -1, 7, 7, 7, 7, 7]));
    expect([...opened.inputs()]).toEqual([-1, 0, 1, 0, -1, 7, 7, 7, 7, 7]);
    const data = Float32Array.of(-1, 0, 1, 0, -1, 7, 7, 7, 7, 7);
    expect(opened.exhibit).toEqual({ type: 'rows', rows: { count: 2, size: 5, data } });
  });

  test('are shown as images if they are flattened images, with values scaled to the full range', () => {
    const values = [-1, 0, 1, ...new Array<number>(61).fill(0), ...new Array<number>(64).fill(7)];
    const opened = taskTypeOf({ kind: 'vectors' })({ values: 64, quantity: null, classes: ['a', 'b'] }).decode(
      shard([2, 64], values),
    );
    const data = Uint8Array.of(0, 128, 255, ...new Uint8Array(61).fill(128), ...new Uint8Array(64));
    const pictures = { count: 2, height: 8, width: 8, channels: 1, data };
    const rows = { count: 2, size: 64, data: Float32Array.from(values) };
    expect(opened.exhibit).toEqual({ type: 'vectors', pictures, rows });
  });

  test.each([
    [49, 'rows'],
    [63, 'rows'],
    [64, 'vectors'],
    [65, 'rows'],
    [784, 'vectors'],
  ])('of %d values are shown as %s', (size, type) => {
    const opened = taskTypeOf({ kind: 'vectors' })({ values: size, quantity: null, classes: ['a', 'b'] });
    expect(opened.decode(shard([1, size], new Array<number>(size).fill(1))).exhibit.type).toBe(type);
  });

  test.each([
    ['vectors of another length', [1, 4], [1, 2, 3, 4], 'vectors of 4 values for a model of 5'],
    ['a value that is not a number', [1, 5], [1, 2, NaN, 4, 5], 'NaN'],
  ])('are rejected: %s', (_, shape, values, reason) => {
    expect(() => kind.decode(shard(shape, values))).toThrow(reason);
  });

  test('are rejected for a text model', () => {
    expect(() => taskTypeOf({ kind: 'vectors' })({ tokens: 5, classes: ['a', 'b'] })).toThrow('not a vector model');
  });
});
