import { createCipheriv, createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { maskUpdate, sealInfo } from '../../src/privacy/masked_upload';
import { addMask, toIntegers } from '../../src/privacy/masks';
import { NO_DEMANDS, RefusalError } from '../../src/privacy/policy';
import { termsOfTask } from '../../src/privacy/statements';
import { parseJson } from '../../src/schemas/checks';
import { type Task, TaskSpec, type UpdateMetrics } from '../../src/schemas/generated/protocol';
import { Admission } from '../../src/training/admission';
import { vectors } from '../vectors';
import { fromHex, openSeal, termsOf } from './helpers';

const cases = vectors<{
  seal: {
    context: { run: string; round: number; user: string; helper: string; spec: string };
    info: string;
    seal: string;
    seed: string;
  };
  masks: { seed: string; values: number; sha256: string }[];
  masking: {
    name: string;
    update: (number | string)[];
    clip_norm: number;
    metrics: UpdateMetrics;
    seeds: string[];
    integers: string[];
    upload: string;
  }[];
  tasks: {
    name: string;
    task: Task;
    spec: string;
    policy: { requires_protection: boolean; pins: Record<string, string>; min_noise: number; min_users: number };
    refusal: string | null;
  }[];
}>('protection');
const TASK = { ...cases.seal.context, spec: { size: 2, sha256: cases.seal.context.spec } };
const integers = ({ buffer }: { buffer: ArrayBuffer }): string[] => [...new BigInt64Array(buffer)].map(String);

describe('masks', () => {
  test.each(cases.masks)('a mask of $values values is the same as in Python', async ({ seed, values, sha256 }) => {
    const words = new Uint32Array(2 * values);
    await addMask(words, fromHex(seed));
    expect(createHash('sha256').update(words).digest('hex')).toBe(sha256);
  });

  test('a mask of several parts is one key stream', async () => {
    const [words, seed] = [new Uint32Array(2 * 300_001), fromHex(cases.seal.seed)];
    await addMask(words, seed);
    const stream = createCipheriv('aes-256-ctr', seed, Buffer.alloc(16)).update(Buffer.alloc(words.byteLength));
    expect(stream.equals(Buffer.from(words.buffer))).toBe(true);
  });

  test.each(cases.masking)('an update has the bytes of Python: $name', async (each) => {
    const result = { delta: Float32Array.from(each.update, Number), metrics: each.metrics };
    const { bytes } = await maskUpdate(result, each.clip_norm, TASK, []);
    expect(integers(bytes)).toEqual(each.integers);
    for (const seed of each.seeds) await addMask(new Uint32Array(bytes.buffer), fromHex(seed));
    expect(Buffer.from(bytes).toString('hex')).toBe(each.upload);
  });

  test.each([NaN, -Infinity])('an update with %d becomes zeros, clipped and with the largest loss', (value) => {
    const words = toIntegers(Float32Array.of(0.5, value), 1, 0.5, NaN);
    expect(integers(words)).toEqual([0, 0, -(2 ** 29), 0, 2 ** 29].map(String));
  });
});

describe('seals', () => {
  const metrics = { predictions: [3], examples: 4, mismatched_images: 1, trained_images: 7, loss_last: 2 };
  const result = { delta: Float32Array.of(0.5, -0.25), metrics: { ...metrics, platform: 'browser' as const } };
  const { helpers } = termsOf();

  test('the seal from Python opens only for its user', async () => {
    expect(new TextDecoder().decode(sealInfo(TASK, TASK.helper))).toBe(cases.seal.info);
    expect(await openSeal(cases.seal.seal, TASK, TASK.helper)).toEqual(fromHex(cases.seal.seed));
    await expect(openSeal(cases.seal.seal, { ...TASK, user: 'user-008' }, TASK.helper)).rejects.toThrow();
  });

  test('each helper gets a new seed for each upload, and these seeds made its masks', async () => {
    const seeds = new Set<string>();
    for (let upload = 0; upload < 2; upload++) {
      const { bytes, seals } = await maskUpdate(result, 1, TASK, helpers);
      const expected = toIntegers(result.delta, 1, 0.75, 0.2);
      for (const [at, { name }] of helpers.entries()) {
        const seed = await openSeal(seals[at]!, TASK, name);
        seeds.add(seed.join());
        await addMask(expected, seed);
      }
      expect(integers(bytes)).toEqual(integers(expected));
    }
    expect(seeds.size).toBe(4);
  });

  test('a seal key that would reveal the seed is refused', async () => {
    const helper = { ...helpers[0]!, sealKey: 'A'.repeat(43) };
    await expect(maskUpdate(result, 1, TASK, [helper])).rejects.toThrow(RefusalError);
  });
});

describe('tasks', () => {
  test.each(cases.tasks)('the tab decides as Python does: $name', async ({ task, spec, policy, refusal }) => {
    const admission = new Admission(() => undefined);
    admission.policy = {
      ...NO_DEMANDS,
      requiresProtection: policy.requires_protection,
      pins: new Map(Object.entries(policy.pins)),
      minNoise: policy.min_noise,
      minUsers: policy.min_users,
    };
    const admitted = admission.admit(task, parseJson(spec, TaskSpec, 'spec'));
    await (refusal === null ? expect(admitted).resolves.toBeDefined() : expect(admitted).rejects.toThrow(RefusalError));
  });

  test.each([0.000_999, 65_537, -1])('the largest norm %d is refused', (clip_norm) => {
    const { task, spec: text } = cases.tasks.find(({ name }) => name === 'a protected run without demands')!;
    const spec = parseJson(text, TaskSpec, 'spec');
    expect(() => termsOfTask(task, spec, { ...spec.protection!, clip_norm })).toThrow('norm');
  });
});
