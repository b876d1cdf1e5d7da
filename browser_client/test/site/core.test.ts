/** Through Pyodide, the calls of a site give what they give in CPython. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { fromBase64 } from '../../src/schemas/bytes.ts';
import type { Task } from '../../src/schemas/generated/protocol.ts';
import { Core, type RunDocuments, SiteProblem, SKETCH_BYTES } from '../../src/site/core.ts';
import { CPYTHON, START_MS, startNodePython } from './python/node_python.ts';

const python = startNodePython();
const core = new Core(python);
let made: any;
let run: RunDocuments;
const object = (name: string) => fromBase64(made.objects[name]);

beforeAll(async () => {
  const env = { ...process.env, PYTHONPATH: join(import.meta.dirname, '../../..') };
  const script = join(import.meta.dirname, 'core_run.py');
  made = JSON.parse(execFileSync(CPYTHON, ['-P', script], { env, encoding: 'utf8', maxBuffer: Infinity }));
  run = { ...made.run, dataset: object('dataset'), manifest: object('manifest'), teacher: object('teacher') };
  await python.ready;
}, START_MS);
afterAll(() => python.close());

test('photos and labels give the review, the sums and the scores of CPython', { timeout: START_MS }, async () => {
  const { expected, corrections } = made;
  const ids: string[] = made.ids;
  const study = await core.open(run);
  expect(study).toEqual(expected.study);

  const features = new Float32Array(object('features').buffer);
  const sketches = object('sketches');
  const photos = ids.map((id, row) => ({
    id,
    features: features.subarray(row * study.width, (row + 1) * study.width),
    sketch: sketches.subarray(row * SKETCH_BYTES, (row + 1) * SKETCH_BYTES),
  }));
  expect(await core.add(photos)).toEqual(expected.guesses);
  const files = ids.map((photo) => ({ path: `shop/${photo}.jpg`, photo }));
  expect(await core.list(files, [], new Uint8Array(16))).toEqual(expected.listed);
  const { advice, ...review } = await core.review(corrections);
  expect(expected.review).toMatchObject(review);
  expect(advice.guesses).toEqual(expected.review.advice.guesses);
  expect(advice.order.slice(0, 20)).toEqual(expected.review.advice.order.slice(0, 20));
  expect(await core.advise(corrections)).toEqual(advice);

  const { sums, examples, groups, outlook } = await core.sums(corrections, null);
  expect(examples).toBe(expected.examples);
  const differences = [...sums].map((sum, at) => Number(sum) - expected.sums[at]);
  expect(Math.hypot(...differences) / Math.hypot(...expected.sums)).toBeLessThan(1e-4);
  // Integers have 32 bits by default in a tab, and the record would then be shorter.
  expect(groups).toHaveLength(object('groups').length);
  expect(await core.outlook(corrections, groups)).toEqual(outlook);
  expect(await core.sums(corrections, groups)).toMatchObject({ sums, groups: null });

  const model = { round: 1, weights: object('model'), unconfirmed: [2] };
  expect(await core.scores(model, corrections, groups)).toEqual(expected.scored);
  const { classes, probabilities } = await core.predict(model.weights, features);
  expect([...classes].map((index) => study.classes[index])).toEqual(expected.guesses.map(({ label }: any) => label));
  expect(probabilities).toHaveLength(ids.length * study.classes.length);
});

test('a task of another round and a damaged teacher are problems of the site', { timeout: START_MS }, async () => {
  await core.open(run);
  const task = { round: 1, seed: 4_000_000_000, state: null } as Task;
  expect(await core.admit(task, object('spec'), [])).toMatch(/^[0-9a-f]{64}$/);
  await expect(core.admit({ ...task, round: 2 }, object('spec'), [])).rejects.toMatchObject({ problem: 'unapproved' });
  const message = 'The teacher is not a safetensors object with captions and settings. Tell the coordinator.';
  const refused = core.open({ ...run, teacher: object('teacher').slice(0, -1) });
  await expect(refused).rejects.toEqual(new SiteProblem({ problem: 'failed', message }));
});
