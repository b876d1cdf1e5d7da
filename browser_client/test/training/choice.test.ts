import { describe, expect, test, vi } from 'vitest';
import { engines } from '../../src/training/all_engines';
import { choose } from '../../src/training/choice';
import { type EngineMaker, moduleName } from '../../src/training/engine';

function maker(opens: string, preference: number, obstacle: string | null = null): EngineMaker {
  const never = async (): Promise<never> => {
    throw new Error('a choice does not open an engine');
  };
  return { opens, preference, whyNot: async () => obstacle, label: never, measure: never, open: never };
}

const FAST = maker('step', 2);
const SLOW = maker('ort-training', 1);
const BOTH = new Map([
  ['fast', FAST],
  ['slow', SLOW],
]);

describe('the choice of an engine', () => {
  test('selects the preferred engine that has files in the artifacts', async () => {
    expect((await choose('', ['step', 'ort-training'], BOTH)).name).toBe('fast');
    expect((await choose('', ['ort-training'], BOTH)).name).toBe('slow');
    expect((await choose('', null, BOTH)).name).toBe('fast');
  });

  test('explains the choice and why other engines cannot be used', async () => {
    const known = new Map([
      ['fast', maker('step', 2, 'no GPU')],
      ['slow', SLOW],
    ]);
    expect((await choose('', null, known)).reason).toContain('fast cannot be used: no GPU');
    expect((await choose('slow', null, BOTH)).reason).toBe('it was requested');
  });

  test('selects the kernels for a ViT if the browser has relaxed SIMD, and mentions them only for a ViT', async () => {
    const validate = vi.spyOn(WebAssembly, 'validate').mockReturnValue(true);
    expect((await choose('', ['step', 'step-vit'], engines())).name).toBe('vit-wasm');
    for (const offered of [null, ['step']]) {
      const { name, reason } = await choose('', offered, engines());
      expect([name, reason.includes('vit')]).toEqual(['ort-wasm', false]);
    }
    validate.mockReturnValue(false);
    const fallback = await choose('', ['step', 'step-vit'], engines());
    validate.mockRestore();
    expect(fallback.name).toBe('ort-wasm');
    expect(fallback.reason).toContain('vit-wasm cannot be used: this browser has no relaxed SIMD');
  });

  test('names a common obstacle of several engines once', async () => {
    const known = new Map([
      ['faster', maker('step', 3, 'no GPU')],
      ['fast', maker('step', 2, 'no GPU')],
      ['slow', SLOW],
    ]);
    expect((await choose('', null, known)).reason).toBe('faster and fast cannot be used: no GPU');
  });

  test('selects an emulated GPU only on request', async () => {
    const known = new Map([
      ['fast', { ...maker('step', 2), whyNotByDefault: async () => 'the GPU is emulated in software' }],
      ['slow', SLOW],
    ]);
    const chosen = await choose('', null, known);
    expect(chosen.name).toBe('slow');
    expect(chosen.reason).toContain('the GPU is emulated in software');
    expect((await choose('fast', null, known)).name).toBe('fast');
  });

  test('rejects an unknown name and lists the known ones', async () => {
    await expect(choose('quick', null, BOTH)).rejects.toMatchObject({
      code: 'engine_unknown',
      message: 'unknown engine "quick"; available: fast, slow',
    });
  });

  test.each([
    ['fast', ['ort-training'], BOTH, 'files for ort-training, not for step'],
    ['fast', null, new Map([['fast', maker('step', 2, 'no GPU')]]), 'no GPU'],
    ['', [], BOTH, 'files for no engine'],
  ] as const)('rejects engines that cannot be used: %s of %j', async (wanted, offered, known, reason) => {
    const found = choose(wanted, offered, known);
    await expect(found).rejects.toMatchObject({ code: 'engine_unavailable', message: expect.stringContaining(reason) });
  });

  test('finds the engines by their modules', async () => {
    expect([...engines().keys()]).toEqual([
      'ort-webgpu-half',
      'ort-webgpu',
      'encoder-wasm',
      'vit-wasm',
      'ort-wasm',
      'ort-training',
    ]);
    // Node has no WebGPU.
    expect(await engines().get('ort-webgpu')!.whyNot()).toContain('this browser has no WebGPU');
    expect(moduleName('./engines/ort_training.ts')).toBe('ort-training');
    expect(await engines().get('ort-training')!.whyNot()).toBeNull();
  });
});
