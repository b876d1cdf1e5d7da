import { expect, test } from 'vitest';
import { formatSpeed, measureGflops, PRODUCTS } from '../../src/training/speed';
import { vectors } from '../vectors';

class Tensor {
  constructor(
    readonly type: string,
    readonly data: Float32Array,
  ) {}
}

const runtimeWith = (run: () => Promise<Record<string, { data: unknown }>>) => ({
  Tensor,
  InferenceSession: { create: async () => ({ run, release: async () => undefined }) },
});

test('the model is the same as in native clients', () => {
  expect(PRODUCTS).toBe(vectors<{ products: string }>('speed').products);
});

test('a device with wrong results is rejected', async () => {
  const wrong = runtimeWith(async () => ({ y: new Tensor('float32', Float32Array.of(1, 0.5)) }));
  await expect(measureGflops(wrong, 'wasm')).rejects.toThrow('it returns wrong matrix products');
});

test('a GPU that never responds is rejected', async () => {
  const stuck = runtimeWith(() => new Promise(() => undefined));
  await expect(measureGflops(stuck, 'webgpu')).rejects.toThrow('it takes too long');
});

test('a speed is shown with two significant digits', () => {
  expect([0.0123, 4.56, 24.5, 1234].map(formatSpeed)).toEqual([
    '0.012 GFLOP/s',
    '4.6 GFLOP/s',
    '25 GFLOP/s',
    '1200 GFLOP/s',
  ]);
});
