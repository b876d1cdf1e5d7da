import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { encodeChunk, encodeWhole } from '../../src/gateway/upload';
import { parseJson } from '../../src/schemas/checks';
import { type ClientMessage, ServerMessage, TaskSpec, type WholeUpdate } from '../../src/schemas/generated/protocol';
import { parseManifest } from '../../src/training/manifest';
import { bytes, vectors } from '../vectors';

interface Samples {
  server: Record<string, unknown>[];
  client: ClientMessage[];
  spec: Record<string, unknown>;
  chunk: { upload: number; offset: number; data: string; frame: string };
  whole: { update: WholeUpdate; data: string; frame: string };
}

const parseServerMessage = (body: string): ServerMessage => parseJson(body, ServerMessage, 'message');
const samples = vectors<Samples>('protocol');
const assignment = samples.server.find(({ type }) => type === 'assignment')!;

describe('protocol', () => {
  test.each(samples.server)('parses $type as the gateway writes it', (sample) => {
    const task = { epochs: null, state: null, holder: null, weights: [], ...(sample.task as object) };
    expect({ ...sample, task }).toMatchObject(
      parseServerMessage(JSON.stringify(sample)) as unknown as Record<string, unknown>,
    );
  });

  test('parses a task spec as the dispatcher writes it', () => {
    const spec = parseJson(JSON.stringify(samples.spec), TaskSpec, 'spec');
    const steps = { kind: 'image-classification', select: 'mismatched', batch_size: null, time_limit_s: null };
    const methods = { statistics: 0, momentum: 0, weight_decay: 0, proximal: 0, personal: [], ditto: 0 };
    const more = { has_control: false, control: null, protection: null, corrections: 'exact', skips_unlabelled: false };
    const defaults = { ...steps, ...methods, ...more, sums: 0 };
    expect({ ...defaults, ...samples.spec }).toMatchObject(spec as unknown as Record<string, unknown>);
    expect(spec.augmentation.cos).toHaveLength(21);
  });

  test('parses the bundled manifest', () => {
    const file = new URL('../../../artifacts/default/manifest.json', import.meta.url);
    const manifest = parseManifest(readFileSync(file, 'utf-8'));
    expect(manifest.model.classes).toHaveLength(10);
    expect(manifest.optimizer.stateless).toBe(true);
  });

  test.each([
    ['text that is not JSON', '{'],
    ['a list', '[]'],
    ['an object without a type', '{}'],
    ['a type that only clients send', '{"type":"hello"}'],
    ['a type that is a property of every object', '{"type":"constructor"}'],
    ['a lease with a slash', JSON.stringify({ ...assignment, lease: 'a/b' })],
    ['a seed past 32 bits', JSON.stringify({ ...assignment, task: { ...(assignment.task as object), seed: 2 ** 32 } })],
    ['a negative label', JSON.stringify({ ...assignment, task: { ...(assignment.task as object), labels: [-1] } })],
    ['a fractional offset', '{"type":"upload.offset","upload":1,"offset":0.5}'],
  ])('rejects %s', (_, body) => {
    expect(() => parseServerMessage(body)).toThrow(expect.objectContaining({ name: 'CheckError' }));
  });

  test('ignores unknown fields', () => {
    expect(parseServerMessage('{"type":"pong","load":3}')).toEqual({ type: 'pong' });
  });

  test("a chunk's frame has the same bytes as in Python", () => {
    const { upload, offset, data, frame } = samples.chunk;
    expect(encodeChunk(upload, offset, bytes(data))).toEqual(bytes(frame));
  });

  test("a whole update's frame has the same bytes as in Python", () => {
    const { update, data, frame } = samples.whole;
    expect(encodeWhole(update, bytes(data))).toEqual(bytes(frame));
  });
});
