import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { classesOf } from '../../src/package/worker/classes';
import { Converter } from '../../src/package/worker/examples';
import { fit } from '../../src/package/worker/fit';
import { type FitRequest, scheduleFit } from '../../src/package/worker/fit_schedule';
import type { Loaded } from '../../src/package/worker/load';
import type { Call } from '../../src/package/worker/messages';
import { checkOptionNames } from '../../src/package/worker/options';
import { hinting, InputError, problemOf } from '../../src/package/worker/problems';
import { Scores } from '../../src/package/worker/scores';
import { WeightFiles } from '../../src/package/worker/weights';
import { CheckError } from '../../src/schemas/checks';
import { parseManifest } from '../../src/training/manifest';
import { writeWeights } from '../../src/training/safetensors';

const PERCEPTRON = parseManifest(readFileSync(new URL('../../../artifacts/perceptron/manifest.json', import.meta.url)));

describe('the schedule of a training', () => {
  const schedule = (options: Partial<FitRequest>, count = 10, earlier = 0): ReturnType<typeof scheduleFit> =>
    scheduleFit({ training: { examples: Array<string>(count).fill(''), labels: [] }, ...options }, 0.03, earlier);

  test('each epoch has every example that is not held out, in a new order', () => {
    const { batches, heldOut } = schedule({ validation: 0.3, batchSize: 4 });
    expect(batches(0).map(({ length }) => length)).toEqual([4, 3]);
    expect([...batches(1).flat(), ...heldOut].sort()).toEqual([...Array(10).keys()]);
    expect(batches(1)).not.toEqual(batches(0));
  });

  test('a later call holds out the same examples, and continues the orders unless it has a seed', () => {
    const [first, later] = [schedule({ validation: 0.2 }), schedule({ validation: 0.2 }, 10, 3)];
    expect([later.heldOut, later.batches(0)]).toEqual([first.heldOut, first.batches(3)]);
    expect(schedule({ seed: 5 }, 10, 3).batches(0)).toEqual(schedule({ seed: 5 }).batches(0));
  });

  test.each([
    ['epochs', 1, 0],
    ['epochs', 1e6, 1e6 + 1],
    ['batchSize', 1, 0.5],
    ['batchSize', 1e6, 1e6 + 1],
    ['seed', 0, -1],
    ['seed', 2 ** 32 - 1, 2 ** 32],
    ['learningRate', 1e-45, 1e-46],
    ['learningRate', 3e38, 4e38],
    ['validation', 0, -0.1],
    ['validation', 0.94, 0.95],
    ['shuffle', false, 'false'],
  ])('%s may be %s, but not %s', (name, accepted, refused) => {
    expect(schedule({ [name]: accepted }).trained).not.toEqual([]);
    expect(() => schedule({ [name]: refused })).toThrow(name);
  });
});

test.each([
  ['n_epochs', 'Write `epochs`.'],
  ['onEpochEnd', 'Write `onEpoch`.'],
  ['onBatchEnd', 'Write `onStep`.'],
  ['optimizer', '`fedbus artifacts build` sets it.'],
  ['constructor', expect.stringContaining('Its options are batchSize, epochs') as string],
])('the hint for the option %s says what to do', (name, hint) => {
  expect(() => checkOptionNames('fit', ['epochs', name])).toThrow(expect.objectContaining({ code: 'options', hint }));
});

test('classes are from two names to one for each output, with at most 200 characters', () => {
  for (const names of [['a', 'b'.repeat(200)], [...'abcdefghij']])
    expect(classesOf(PERCEPTRON, names).names).toEqual(names);
  for (const names of [['a'], ['a', 'a'], ['a', ' '], ['a', 'b'.repeat(201)], [...'abcdefghijk']]) {
    expect(() => classesOf(PERCEPTRON, names)).toThrow('classes');
  }
});

test('a class that the model knows keeps its output, and new ones take the first free outputs', () => {
  const [first, , third] = PERCEPTRON.model.classes;
  const { names, outputs } = classesOf(PERCEPTRON, [third!, 'new', first!, 'newer']);
  expect(outputs).toEqual([2, 1, 0, 3]);
  const logits = Float32Array.of(0, 0, 5, 0, 9, 0, 0, 0, 0, 0);
  expect(new Scores(names, null, outputs).predictions(logits, 1)[0]!.label).toBe(third);
});

test('weights are refused if they were saved with the classes in another order', () => {
  const files = (...names: string[]) => new WeightFiles(PERCEPTRON, classesOf(PERCEPTRON, names), {});
  const saved = files('ring', 'box').write(new Float32Array(PERCEPTRON.trainable_count));
  expect(files('ring', 'box', 'star').read(saved)).toHaveLength(PERCEPTRON.trainable_count);
  expect(() => files('box', 'ring').read(saved)).toThrow('"box" at another output');
});

test('a number is an index, unless another class has it as its name', async () => {
  const labels = (classes: string[], given: (string | number)[]): Promise<number[]> =>
    new Converter(PERCEPTRON, classes, Promise.reject).labels({ examples: given.map(String), labels: given });
  expect(await labels(['0', '1', 'x'], [1, '0', 2, 'x'])).toEqual([1, 0, 2, 2]);
  await expect(labels(['1', '2'], [1])).rejects.toThrow('the class "1" has the index 0');
});

test('more than 1 GiB of images is refused before any is read', async () => {
  const model = { image_size: 1024, channels: 1, mean: [0], std: [1], classes: ['a', 'b'] };
  const converter = new Converter({ ...PERCEPTRON, model }, model.classes, Promise.reject);
  const shard = (count: number): Promise<unknown> => converter.shard(Array(count).fill(''), Promise.reject);
  await expect(shard(1025)).rejects.toThrow('1025 examples are more than 1024');
  await expect(shard(1024)).rejects.toThrow('example 0 is not one');
});

test('the results of frozen layers for training and validation may take 2 GiB together', async () => {
  const files = { ...PERCEPTRON.files, prefix: PERCEPTRON.files.step! };
  const manifest = { ...PERCEPTRON, files, step: { ...PERCEPTRON.step!, features: [2 ** 26] } };
  const pool = { choose: () => Promise.reject(new Error('accepted')) };
  const examples = (count: number) => ({ examples: Array<string>(count).fill(''), labels: [] });
  const train = (count: number): Promise<unknown> =>
    fit(
      { job: { manifest }, pool } as unknown as Loaded,
      { training: examples(6), validation: examples(count) },
      {} as Call,
    );
  await expect(train(2)).rejects.toThrow('accepted');
  await expect(train(3)).rejects.toThrow('at most 8 examples');
});

test.each([-30, 0, 7.5, 40, 500])('the targets of the value %d give its exact squared error', (target) => {
  const levels = [0, 1, 2, 15, 40];
  const targets = new Scores(levels.map(String), { mean: 10, deviation: 5 }).targetsOf([target]);
  const weighted = (of: (level: number) => number): number =>
    levels.reduce((sum, level, at) => sum + targets[at]! * of(level), 0);
  expect(weighted((level) => level)).toBeCloseTo(target, 2);
  expect(weighted((level) => (level - 3) ** 2) / (target - 3) ** 2).toBeCloseTo(1, 5);
});

test.each(['model.q.weight', 'q.weight', 'base_model.model.q.weight', 'query.weight'])(
  'a weight of a text classifier is read under the name %s',
  (name) => {
    const tensor = { name: 'model.q.weight', shape: [2], offset: 0 };
    const model = { tokens: 4, vocabulary: 9, padding: 0, classes: ['a', 'b'] };
    const manifest = { ...PERCEPTRON, model, trainable: [tensor], trainable_count: 2 };
    const files = new WeightFiles(manifest, classesOf(manifest, null), { tensors: { 'query.weight': tensor.name } });
    expect([...files.read(writeWeights([{ ...tensor, name }], Float32Array.of(1, 2)))]).toEqual([1, 2]);
  },
);

test.each([
  [new InputError('labels', 'wrong'), 'labels'],
  [new CheckError('wrong'), 'model_invalid'],
  [new RangeError('no memory'), 'model_too_large'],
  [new DOMException('with a numeric code', 'AbortError'), 'training'],
  [1234, 'training'],
])('the page gets %s with the code %s, and a hint', (error, code) => {
  expect(problemOf(error)).toMatchObject({ code, hint: expect.any(String) as string });
});

test.each([
  [new InputError('labels', ''), 'of the caller'],
  [new InputError('object_missing', ''), 'of the caller'],
  [new InputError('labels', '', 'its own'), 'its own'],
  [new InputError('object_corrupt', ''), undefined],
])('a caller replaces only the default hints that assume a folder or own classes (%#)', (error, hint) => {
  expect(() => hinting('of the caller')(error)).toThrow(expect.objectContaining({ code: error.code, hint }));
});
