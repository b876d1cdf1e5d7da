import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { ORT_TRAINING } from '../../src/schemas/generated/constants';
import { filesOf, inputShape, offered, parseManifest, resizingOf } from '../../src/training/manifest';

const SHIPPED = JSON.parse(
  readFileSync(new URL('../../../artifacts/default/manifest.json', import.meta.url), 'utf-8'),
) as { files: Record<string, unknown>; model: object };
const file = (letter: string) => ({ size: 1, sha256: letter.repeat(64) });
const parsed = (changes: object = {}) => parseManifest(JSON.stringify({ ...SHIPPED, ...changes }));
const SPLIT = {
  prefix: { input: 'x', output: 'h', shape: [3] },
  files: {
    ...SHIPPED.files,
    prefix_model: file('a'),
    suffix_training_model: file('b'),
    suffix_eval_model: file('c'),
    suffix_checkpoint: file('d'),
  },
};

describe('a manifest', () => {
  test('without a list of engines offers those that its files allow', () => {
    const whole = ['training_model', 'eval_model', 'checkpoint', 'optimizer_model'];
    expect(offered(parsed({ engines: undefined }))).toEqual({ [ORT_TRAINING]: whole });
    expect([...filesOf(parsed({ engines: {} }), ORT_TRAINING).keys()]).toEqual(whole);
  });

  test('accepts class names of the same length as Python', () => {
    const classes = (name: string) => parsed({ model: { ...SHIPPED.model, classes: [name, 'b'] } }).model.classes[0];
    expect([...classes('🐈'.repeat(200))!]).toHaveLength(200);
    expect(() => classes('🐈'.repeat(201))).toThrow('at most 200 characters');
    expect(() => classes('a'.repeat(201))).toThrow('at most 200 characters');
  });

  test('of a split model offers the parts, not the whole model', () => {
    expect([...filesOf(parsed({ engines: {}, ...SPLIT }), ORT_TRAINING).keys()]).toEqual([
      'prefix_model',
      'suffix_training_model',
      'suffix_eval_model',
      'suffix_checkpoint',
      'optimizer_model',
    ]);
  });

  test('without the files for an engine does not offer it', () => {
    const { optimizer_model: _, ...files } = SHIPPED.files;
    expect(offered(parsed({ engines: {}, files }))).toEqual({});
    expect(offered(parsed({ engines: {}, files: { ...files, optimizer_model: null } }))).toEqual({});
  });

  test('with a list of engines offers those with their files', () => {
    const manifest = parsed({ engines: { step: ['step'] }, files: { ...SHIPPED.files, step: file('e') } });
    expect(offered(manifest)).toEqual({ step: ['step'] });
    expect([...filesOf(manifest, 'step')]).toEqual([['step', file('e')]]);
  });

  test('describes the inputs and outputs of a training step', () => {
    const step = { features: [1, 28, 28], outputs: [10], state: 0, anchored: false };
    expect(parsed().step).toEqual(step);
    expect(parsed({ step: undefined }).step).toBeNull();
    expect(() => parsed({ step: { ...step, state: 3 } })).toThrow(
      'manifest.step.state: expected an integer from 0 to 2',
    );
  });

  test('has the size of square and of oblong images', () => {
    const shape = (size: unknown) => inputShape(parsed({ model: { ...SHIPPED.model, image_size: size } }).model);
    expect(shape(28)).toEqual([1, 28, 28]);
    expect(shape([64, 128])).toEqual([1, 64, 128]);
    expect(() => shape([64])).toThrow('manifest.model.image_size: expected a list of 2 to 2 items');
    expect(() => shape([64, 0])).toThrow('manifest.model.image_size[1]: expected an integer from 1');
  });

  test('says how images are resized, or has only the settings of an image processor', () => {
    const resizing = (base: object) => resizingOf(parsed({ base }));
    const steps = { resample: 3, shortest_edge: null, whole: [40, 72], rounded: 'crop' };
    const processor = { size: { shortest_edge: 256 } };
    expect(resizing({ resizing: steps, processor })).toEqual(steps);
    expect(resizing({ resizing: { ...steps, shortest_edge: 248, whole: null }, processor }).shortest_edge).toBe(248);
    expect(resizing({ processor })).toEqual({ resample: 2, shortest_edge: 256, whole: null, rounded: null });
    expect(resizing({ processor: { size: 224 } })).toEqual({
      resample: 2,
      shortest_edge: null,
      whole: null,
      rounded: null,
    });
    expect(resizing({})).toEqual({ resample: 2, shortest_edge: null, whole: null, rounded: null });
  });

  test('that lacks a listed file is rejected', () => {
    expect(() => filesOf(parsed({ engines: { step: ['prefix'] } }), 'step')).toThrow('prefix is missing');
  });
});
