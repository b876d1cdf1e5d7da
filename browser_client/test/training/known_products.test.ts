import { setFlagsFromString } from 'node:v8';
import { expect, test } from 'vitest';
import { hasRelaxedSimd, type Kernels, loadKernels, newMemory } from '../../src/training/vit/kernels';
import { correctVariants } from '../../src/training/vit/known_products';
import { ProductTimer, TIMER_BYTES } from '../../src/training/vit/product_timer';

if (!hasRelaxedSimd()) setFlagsFromString('--experimental-wasm-relaxed-simd');

async function loaded(): Promise<{ kernels: Kernels; memory: WebAssembly.Memory }> {
  const memory = newMemory(TIMER_BYTES);
  return { kernels: await loadKernels(memory), memory };
}

test('the variants that every V8 computes correctly pass, and the memory is zero again', async () => {
  const { kernels, memory } = await loaded();
  const variants = correctVariants(kernels, memory);
  expect(variants.integers).toEqual(expect.arrayContaining(['integers8', 'integers16']));
  expect(variants.floats).toEqual(['floats8', 'floats16']);
  expect(new Uint8Array(memory.buffer).some(Boolean)).toBe(false);
});

test('a wrong variant is never chosen, although it is the fastest', async () => {
  const { kernels, memory } = await loaded();
  const broken = { ...kernels, integers16In32Bits: () => {}, floats16: () => {} };
  const products = new ProductTimer(broken, correctVariants(broken, memory)).fastest();
  expect(products.integers).not.toBe('integers16In32Bits');
  expect(products.floats).toBe('floats8');
});

test('a browser without any correct variant gets an error', async () => {
  const { kernels, memory } = await loaded();
  const broken = { ...kernels, floats8: () => {}, floats16: () => {} };
  expect(() => correctVariants(broken, memory)).toThrow('multiplies matrices wrongly');
});
