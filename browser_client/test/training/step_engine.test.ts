/** What the step engine feeds to its graphs, from one step and one task to the next. */
import * as ort from 'onnxruntime-web';
import { expect, test } from 'vitest';
import type { Manifest } from '../../src/schemas/generated/manifest';
import { EngineError } from '../../src/training/engine';
import { openStepEngine } from '../../src/training/step_engine';

const MANIFEST = {
  model: { values: 1 },
  trainable_count: 2,
  label_smoothing: 0,
  step: { features: [1], outputs: [2], state: 2, anchored: true },
  memory: { forward_per_image: 2 ** 24 },
} as unknown as Manifest;

/** Open graphs whose step adds 1 to each parameter and 10 to its state, and whose frozen layers double a value. */
async function open(lost = new Promise(() => undefined)) {
  const fed: Record<string, number[]>[] = [];
  const run = async (feeds: Record<string, ort.Tensor>, [wanted]: string[]) => {
    const values = Object.fromEntries(
      Object.entries(feeds).map(([name, { data }]) => [name, [...(data as Float32Array)]]),
    );
    fed.push(values);
    const tensor = (numbers: number[]): ort.Tensor => new ort.Tensor('float32', numbers);
    if (wanted === 'features') return { features: tensor(values.inputs!.map((value) => 2 * value)) };
    if (wanted === 'outputs')
      return { outputs: tensor(values.features!.flatMap((value) => [value, values.parameters![0]!])) };
    const new_parameters = tensor(values.parameters!.map((value) => value + 1));
    return { loss: tensor([0.5]), new_parameters, new_state: tensor(values.state!.map((value) => value + 10)) };
  };
  const InferenceSession = { create: async () => ({ inputNames: [], run }) };
  const runtime = { Tensor: ort.Tensor, InferenceSession, env: { webgpu: { device: { lost } } } };
  const files = new Map(['prefix', 'predict', 'step'].map((role) => [role, new Uint8Array()]));
  return { fed, engine: await openStepEngine(runtime as never, 'webgpu', MANIFEST, files) };
}

test('a step continues from the one before, and a task from nothing but its base', async () => {
  const { engine, fed } = await open();
  await engine.begin(Float32Array.of(3, 4), 0.25);
  await engine.trainSummed!(Float32Array.of(7, 8, 9), [0, 1, 1]);
  await engine.trainStep(Float32Array.of(7), [1]);
  expect([...(await engine.parameters())]).toEqual([5, 6]);
  await engine.begin(Float32Array.of(1, 2), 0.5);
  await engine.trainStep(Float32Array.of(7), [0]);
  const zeros = [0, 0, 0, 0];
  expect(fed).toMatchObject([
    { parameters: [3, 4], anchor: [3, 4], state: zeros, step: [1], learning_rate: [0.75], targets: [1, 0, 0, 1, 0, 1] },
    { parameters: [4, 5], anchor: [3, 4], state: [10, 10, 10, 10], step: [2], learning_rate: [0.25], targets: [0, 1] },
    { parameters: [1, 2], anchor: [1, 2], state: zeros, step: [1], learning_rate: [0.5], targets: [1, 0] },
  ]);
});

test('examples pass in parts that fit into memory, and keep their order', async () => {
  const { engine, fed } = await open();
  await engine.begin(Float32Array.of(9, 4), 0.25);
  const features = await engine.features(Float32Array.of(1, 2, 3), 3);
  expect([...(await engine.predict(features, 3))]).toEqual([2, 9, 4, 9, 6, 9]);
  expect(fed.map((feeds) => feeds.inputs ?? feeds.features)).toEqual([[1, 2], [3], [2, 4], [6]]);
});

test.each([
  [[1], 0.1],
  [[1, 2, 3], 0.1],
  [[1, 2], 1e-46],
  [[1, 2], 4e38],
])('no task begins with the parameters %j and the rate %d', async (base, rate) => {
  const { engine } = await open();
  await expect(engine.begin(Float32Array.from(base), rate)).rejects.toThrow(EngineError);
  await expect(engine.parameters()).rejects.toThrow(EngineError);
});

test('no result counts once the GPU is lost', async () => {
  const { engine } = await open(Promise.resolve({ message: 'reset' }));
  await engine.begin(Float32Array.of(3, 4), 0.25);
  await expect(engine.trainStep(Float32Array.of(7), [1])).rejects.toThrow('reset');
});
