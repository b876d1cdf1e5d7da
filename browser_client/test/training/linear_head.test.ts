/** The head with pending rows, in onnxruntime-web, against plain gradient descent. */
import * as ort from 'onnxruntime-web';
import { expect, test } from 'vitest';
import { MAX_PENDING_ROWS } from '../../src/schemas/generated/head';
import type { Manifest } from '../../src/schemas/generated/manifest';
import type { Engine } from '../../src/training/engine';
import { hasLargeLinearHead, openLinearHead } from '../../src/training/linear_head';

function manifestOf(classes: number, width: number, step = {}, optimizer = {}): Manifest {
  return {
    label_smoothing: 0.1,
    step: { features: [width], outputs: [classes], state: 0, anchored: false, ...step },
    optimizer: { weight_decay: 0, clip_norm: null, ...optimizer },
    trainable: [{ shape: [classes, width] }, { shape: [classes] }],
  } as unknown as Manifest;
}

test.each([
  ['plain SGD on 256 classes', true, manifestOf(256, 4)],
  ['255 classes', false, manifestOf(255, 4)],
  ['momentum', false, manifestOf(256, 4, { state: 1 })],
  ['an anchor', false, manifestOf(256, 4, { anchored: true })],
  ['weight decay', false, manifestOf(256, 4, {}, { weight_decay: 0.01 })],
  ['clipping', false, manifestOf(256, 4, {}, { clip_norm: 1 })],
  ['other trained layers', false, manifestOf(256, 4, { features: [5] })],
])('%s gets the special head: %s', (_, expected, manifest) => {
  expect(hasLargeLinearHead(manifest)).toBe(expected);
});

const [CLASSES, WIDTH] = [3, 2];
/** A busy machine can take seconds for the runtime's WebAssembly. */
const COMPILING_MS = 30_000;

function logitsOf(parameters: readonly number[], [x, y]: readonly number[]): number[] {
  return [0, 1, 2].map((row) => parameters[2 * row]! * x! + parameters[2 * row + 1]! * y! + parameters[6 + row]!);
}

/** Take a step on the smoothed cross-entropy, in which each example has this rate. Return the mean loss before it. */
function descend(parameters: number[], examples: readonly number[][], labels: readonly number[], rate: number): number {
  const before = [...parameters];
  let loss = 0;
  for (const [index, example] of examples.entries()) {
    const weights = logitsOf(before, example).map(Math.exp);
    for (const [row, weight] of weights.entries()) {
      const share = weight / weights.reduce((sum, other) => sum + other);
      const target = 0.1 / CLASSES + (row === labels[index] ? 0.9 : 0);
      loss -= (target * Math.log(share)) / examples.length;
      for (const [column, value] of example.entries())
        parameters[WIDTH * row + column]! -= rate * (share - target) * value;
      parameters[6 + row]! -= rate * (share - target);
    }
  }
  return loss;
}

test(
  'steps with duplicates, summed ones, and more than fit into the pending rows are gradient descent',
  async () => {
    ort.env.wasm.numThreads = 1;
    const model = { begin: async () => undefined, release: async () => undefined } as unknown as Engine;
    const head = await openLinearHead(ort, manifestOf(CLASSES, WIDTH), model);
    const closeTo = (values: readonly number[]): unknown[] => values.map((value) => expect.closeTo(value, 4));
    for (const rate of [0.05, 0.02]) {
      const parameters = Array.from({ length: 9 }, (_, index) => Math.sin(index + rate));
      await head.begin(Float32Array.from(parameters), rate);
      for (const [step, count] of [5, MAX_PENDING_ROWS * 2, 4, 3].entries()) {
        // Pairs of examples are equal, but have different labels. Neighbouring pairs share their first value.
        const examples = Array.from({ length: count }, (_, index) => [Math.cos(step), Math.sin((index >> 1) + step)]);
        const labels = examples.map((_, index) => (index * index + step) % CLASSES);
        const features = Float32Array.from(examples.flat());
        const isSummed = step === 2;
        const loss = await (isSummed ? head.trainSummed!(features, labels) : head.trainStep(features, labels));
        expect(loss).toBeCloseTo(descend(parameters, examples, labels, isSummed ? rate : rate / count), 4);
      }
      expect([...(await head.predict(Float32Array.of(3, -2), 1))]).toEqual(closeTo(logitsOf(parameters, [3, -2])));
      expect([...(await head.parameters())]).toEqual(closeTo(parameters));
    }
    await head.release();
  },
  COMPILING_MS,
);
