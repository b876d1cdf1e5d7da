/** The worker's side of `Model`, from its files to its results, with an engine that only adds. */
import { unzipSync, zipSync } from 'fflate';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import type { About } from '../../src/package/api';
import { LocalModel } from '../../src/package/worker/local_model';
import type { Call, SharedSource, Source } from '../../src/package/worker/messages';
import type { SharedModel } from '../../src/schemas/generated/gateway';
import { Interrupted } from '../../src/training/interruption';
import { readWeights } from '../../src/training/safetensors';
import { readVectors } from '../../src/training/shards';
import { BIASES, type Bytes, CLASSES, rawFloats, refOf, ToyEngine, toyFolder, utf8 } from './toy_model';

let engines: ToyEngine[];
let about: About;
let events: [name: string, value: unknown][];
let call: Call;
let requests: Request[];

beforeEach(() => {
  engines = [new ToyEngine('first'), new ToyEngine('second')];
  events = [];
  requests = [];
  call = { emit: (name, value) => void events.push([name, value]), proceed: async () => undefined };
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  vi.stubGlobal('self', { postMessage: () => undefined });
  vi.stubGlobal('crossOriginIsolated', true);
  vi.stubGlobal('ImageBitmap', class {});
  vi.stubGlobal('ImageData', class {});
});

afterEach(() => {
  vi.runOnlyPendingTimers();
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

const chosen = (files: Record<string, Bytes>, folder = ''): [string, Blob][] =>
  Object.entries(files).map(([path, bytes]) => [folder + path, new Blob([bytes])]);
const emitted = (wanted: string): unknown[] => events.filter(([name]) => name === wanted).map(([, value]) => value);
const bytesIn = async (file: Blob): Promise<Bytes> => new Uint8Array(await file.arrayBuffer());

function newModel(): LocalModel {
  const makers = new Map(engines.map(({ name, maker }) => [name, maker]));
  return new LocalModel(makers, { watch: () => undefined, describe: (latest) => void (about = latest) });
}

async function load(source: Source = chosen(toyFolder()), classes?: string[]): Promise<LocalModel> {
  const model = newModel();
  await model.load({ source, classes, settings: { engine: '', wasmFolder: '', threads: [2, 1, 4] } }, call);
  return model;
}

async function biasesOf(model: LocalModel): Promise<number[]> {
  return [...readWeights(await bytesIn(await model.save()), [{ name: 'bias', shape: [3], offset: 0 }])];
}

/** Answer requests with the files whose names their paths end in. */
function serve(files: Record<string, Bytes>): void {
  vi.stubGlobal('fetch', async (url: string, init: RequestInit) => {
    requests.push(new Request(url, init));
    const name = Object.keys(files).find((path) => new URL(url).pathname.endsWith(`/${path}`));
    return name === undefined ? new Response(null, { status: 404 }) : new Response(files[name]);
  });
}

function softmax(logits: readonly number[]): number[] {
  const sum = logits.reduce((total, logit) => total + Math.exp(logit), 0);
  return logits.map((logit) => Math.exp(logit) / sum);
}

const EXAMPLES = [
  [1, 0, 0],
  [2, 9, 0],
  [4, 0, 1],
  [8, 3, 7],
  [16, 0, 15],
];
const LABELS = ['eel', 'dog', 'dog', 'cat', 'eel'];
const training = { examples: EXAMPLES, labels: LABELS };
const sharesOf = (example: readonly number[], biases = BIASES): number[] =>
  softmax(example.map((value, index) => value + biases[index]!));

describe('loading', () => {
  test('describes the model, and reports the bytes of the files that its engine needs', async () => {
    await load();
    expect(about).toMatchObject({ name: 'toy', input: 'vectors', shape: [3], classes: CLASSES, threads: 4 });
    expect(Object.keys(about).sort().join()).toBe('classes,engine,input,name,reason,shape,threads');
    const loaded = emitted('onProgress').map((progress) => (progress as { loaded: number }).loaded);
    expect(loaded).toEqual([...new Set(loaded)].sort((a, b) => a - b));
    expect([events[0]![1], events.at(-1)![1]]).toEqual([0, 20].map((bytes) => ({ loaded: bytes, total: 20 })));
  });

  test.each(['toy', 'toy/', 'toy/manifest.json'])('from %s keeps the query, and adds each digest', async (path) => {
    const folder = toyFolder();
    serve(folder);
    await load(`https://shop.invalid/${path}?key=1`);
    const versioned = (name: string): string => `${name}?key=1&v=${refOf(folder[name]!).sha256.slice(0, 12)}`;
    const expected = ['manifest.json?key=1', versioned('parts/step'), versioned('parts/trainable')];
    expect(requests.map(({ url }) => url).sort()).toEqual(expected.map((name) => `https://shop.invalid/toy/${name}`));
  });

  test('takes the outermost model of a ZIP file, also with backslashes', async () => {
    const inner = { 'toy\\base\\manifest.json': utf8('{}') };
    const outer = Object.entries(toyFolder()).map(([path, bytes]) => [`toy/${path}`.replaceAll('/', '\\'), bytes]);
    serve({ 'toy.ZIP': zipSync({ ...inner, ...Object.fromEntries(outer) }) as Bytes });
    expect(await biasesOf(await load('https://shop.invalid/toy.ZIP'))).toEqual(BIASES);
    // The files inside add no second progress.
    expect(emitted('onProgress')).toHaveLength(1);
  });

  const withStepAt = (path: string): Record<string, Bytes> => {
    const json = new TextDecoder().decode(toyFolder()['manifest.json']);
    return { ...toyFolder(), 'manifest.json': utf8(json.replace('"parts/step"', JSON.stringify(path))) };
  };

  test.each<[string, string, Source]>([
    ['no manifest', 'model_invalid', chosen({ a: utf8('a'), 'old_manifest.json': utf8('{}') })],
    ['two models', 'model_invalid', [...chosen(toyFolder(), 'a/'), ...chosen(toyFolder(), 'b/')]],
    ['a file that is no ZIP file', 'model_invalid', chosen({ 'toy.zip': utf8('text') })],
    ['too few parameters', 'model_invalid', chosen(toyFolder({ trainable_count: 4 }))],
    ['a path above the folder', 'model_invalid', chosen(withStepAt('parts/../../step'))],
    ['an absolute path', 'model_invalid', chosen(withStepAt('/step'))],
    ['a path with a scheme', 'model_invalid', chosen(withStepAt('c:step'))],
    ['a missing file', 'object_missing', chosen(withStepAt('parts/other'))],
    ['a changed file', 'object_corrupt', chosen({ ...toyFolder(), 'parts/step': utf8('the stop') })],
    ['a short file', 'object_corrupt', chosen({ ...toyFolder(), 'parts/step': utf8('the') })],
    ['files of other engines only', 'engine_unavailable', chosen(toyFolder({ engines: { other: ['step'] } }))],
  ])('refuses %s with the code %s', async (_, code, source) => {
    await expect(load(source)).rejects.toMatchObject({ code });
  });

  test.each(['the', 'the step, and more'])('does not ask again for a file that is "%s" instead', async (text) => {
    serve({ ...toyFolder(), 'parts/step': utf8(text) });
    await expect(load('https://shop.invalid/toy')).rejects.toMatchObject({ code: 'object_corrupt' });
    expect(requests.filter(({ url }) => url.includes('step'))).toHaveLength(1);
  });

  test.each<[string, ResponseInit, string]>([
    ['', { status: 499 }, 'object_missing'],
    ['', { status: 500 }, 'object_unreachable'],
    [' <html>', { headers: { 'content-type': 'text/html' } }, 'object_missing'],
    [' <html>', {}, 'model_invalid'],
    ['{}', { headers: { 'content-type': 'text/html' } }, 'model_invalid'],
    ['{}', { headers: { 'content-length': String(2 ** 31) } }, 'model_too_large'],
  ])('a manifest "%s" with %j gives the code %s', async (body, init, code) => {
    vi.stubGlobal('fetch', async () => new Response(body, init));
    await expect(load('https://shop.invalid/toy')).rejects.toMatchObject({ code });
  });
});

describe('a loaded model', () => {
  test('predicts the best classes of each example, in passes', async () => {
    const model = await load();
    events = [];
    const expected = EXAMPLES.map((example) => {
      const all = sharesOf(example).map((score, index) => ({ label: CLASSES[index], score }));
      const best = all.sort((a, b) => b.score - a.score).slice(0, 2);
      return best.map(({ label, score }) => ({ label, score: expect.closeTo(score, 5) as number }));
    });
    expect(await model.predict({ examples: EXAMPLES, top: 2 }, call)).toEqual(expected);
    expect(emitted('onProgress')).toEqual([2, 4, 5].map((loaded) => ({ loaded, total: 5 })));
    expect(await model.predict({ examples: [], top: Infinity }, call)).toEqual([]);
    await expect(model.predict({ examples: EXAMPLES, top: 0 }, call)).rejects.toMatchObject({ code: 'options' });
  });

  test('evaluates the mean cross-entropy and the share of right predictions', async () => {
    const losses = EXAMPLES.map((example, index) => -Math.log(sharesOf(example)[CLASSES.indexOf(LABELS[index]!)]!));
    const loss = expect.closeTo(losses.reduce((sum, value) => sum + value) / 5, 5) as number;
    expect(await (await load()).evaluate(training, call)).toEqual({ loss, accuracy: 3 / 5 });
  });

  test.each<[string, unknown[], unknown[], string]>([
    ['no example', [], [], 'examples'],
    ['a short vector', [[1, 2]], [0], 'examples'],
    ['a long vector', [[1, 2, 3, 4]], [0], 'examples'],
    ['a value beyond float32', [[1, 2, 1e39]], [0], 'examples'],
    ['a value as text', [[1, 2, '3']], [0], 'examples'],
    ['a text', ['abc'], [0], 'examples'],
    ['too many labels', [[1, 2, 3]], [0, 1], 'labels'],
    ['an index beyond the classes', [[1, 2, 3]], [3], 'labels'],
    ['an unknown class', [[1, 2, 3]], ['cow'], 'labels'],
  ])('refuses %s', async (_, examples, labels, code) => {
    await expect((await load()).evaluate({ examples, labels } as never, call)).rejects.toMatchObject({ code });
  });

  test('names the example whose outputs overflow, and keeps its engine', async () => {
    const model = await load();
    await model.restore(new Blob([rawFloats(3e38, 0, 0)]));
    const examples = [...EXAMPLES.slice(0, 3), [3e38, 0, 0]];
    await expect(model.predict({ examples, top: 1 }, call)).rejects.toThrow('example 3');
    expect(about.engine).toBe('first');
  });

  test('keeps its weights if others are refused', async () => {
    const model = await load();
    for (const file of [rawFloats(1, NaN, 3), rawFloats(1, 2, 3, 4)]) {
      await expect(model.restore(new Blob([file]))).rejects.toMatchObject({ code: 'weights' });
    }
    expect(await biasesOf(model)).toEqual(BIASES);
  });

  test('is exported with its weights and classes, and without the files that have the old weights', async () => {
    const model = await load(chosen(toyFolder()), ['eel', 'cow']);
    await model.restore(new Blob([rawFloats(7, 8, 9)]));
    const zip = await model.export();
    const files = unzipSync(await bytesIn(zip));
    expect(Object.keys(files).sort()).toEqual(['manifest.json', 'parts/step', 'parts/trainable']);
    const manifest = JSON.parse(new TextDecoder().decode(files['manifest.json'])) as Record<string, object>;
    expect([manifest.engines, manifest.model]).toEqual([
      { step: ['step'] },
      { values: 3, classes: ['cow', 'dog', 'eel'] },
    ]);
    expect(await biasesOf(await load([['', zip]]))).toEqual([7, 8, 9]);
    expect(about.classes).toEqual(['eel', 'cow']);
  });
});

describe('training', () => {
  const options = { training, batchSize: 2, shuffle: false, learningRate: 0.25 };

  test('reports each step, and weighs the loss of a batch by its size', async () => {
    const model = await load();
    const results = await model.fit({ ...options, epochs: 2 }, call);
    expect(results).toEqual([1, 2].map((epoch) => ({ epoch, loss: (2 * 1 + 2 * 4 + 16) / 5 })));
    expect(emitted('onEpoch')).toEqual(results);
    expect(emitted('onStep')).toEqual([1, 4, 16, 1, 4, 16].map((loss, at) => ({ step: at + 1, steps: 6, loss })));
    expect(await biasesOf(model)).toEqual([1, 0, 3]);
  });

  test('trains the outputs that the page’s classes have, with the model’s own rate', async () => {
    const model = await load(chosen(toyFolder()), ['eel', 'cow']);
    await model.fit({ training: { examples: EXAMPLES, labels: ['eel', 1, 0, 0, 'eel'] } }, call);
    expect(await biasesOf(model)).toEqual([0.53, -1, 2.12].map((bias) => expect.closeTo(bias, 5) as number));
  });

  test('continues from the last call, in another order', async () => {
    const model = await load();
    for (const _ of [1, 2]) await model.fit({ training, learningRate: 0.25 }, call);
    const [first, second] = engines[0]!.steps;
    expect(first!.firsts).not.toEqual(second!.firsts);
    expect(await biasesOf(model)).toEqual([1, 0, 3]);
  });

  test('validates on separate examples after the epoch, and trains on none of them', async () => {
    const model = await load();
    const validation = { examples: EXAMPLES.slice(2), labels: ['cat', 'eel', 'dog'] };
    events = [];
    const [result] = await model.fit({ ...options, validation }, call);
    expect(emitted('onProgress')).toEqual([2, 4, 5, 7, 8].map((loaded) => ({ loaded, total: 8 })));
    expect(result!.validation).toEqual(await model.evaluate(validation, call));
    expect(engines[0]!.steps.flatMap(({ firsts }) => firsts)).toEqual([1, 2, 4, 8, 16]);
  });

  test('validates on exactly the examples that it holds out', async () => {
    const model = await load();
    const [result] = await model.fit({ ...options, validation: 0.6 }, call);
    const trained = engines[0]!.steps.flatMap(({ firsts }) => firsts);
    const isHeldOut = (_: unknown, index: number): boolean => !trained.includes(EXAMPLES[index]![0]!);
    const { loss, accuracy } = await model.evaluate(
      { examples: EXAMPLES.filter(isHeldOut), labels: LABELS.filter(isHeldOut) },
      call,
    );
    expect(result).toEqual({ epoch: 1, loss: trained[0], validation: { loss: expect.closeTo(loss, 9), accuracy } });
    expect(trained).toHaveLength(2);
  });

  test('keeps the steps before an interruption', async () => {
    const model = await load();
    call.proceed = async () => {
      if (engines[0]!.steps.length === 1) throw new Interrupted();
    };
    await expect(model.fit(options, call)).rejects.toThrow(Interrupted);
    expect(await biasesOf(model)).toEqual([0.5, -0.75, 2.25]);
  });

  test('undoes only the epoch that diverges', async () => {
    const model = await load();
    const [engine] = engines as [ToyEngine];
    engine.before = () => {
      if (engine.steps.length === 3) engine.trainStep = async () => NaN;
    };
    await expect(model.fit({ ...options, epochs: 3 }, call)).rejects.toMatchObject({ code: 'diverged' });
    expect(await biasesOf(model)).toEqual([0.75, -0.5, 2.5]);
    expect(emitted('onStep')).toHaveLength(4);
  });

  test.each([
    ['step', 4],
    ['predict', 6],
  ])('gives the same model if the engine fails in a %s after %i steps', async (failing, steps) => {
    const request = { ...options, epochs: 3, validation: training };
    const expected = await (await load()).fit(request, call);
    engines = [new ToyEngine('first'), new ToyEngine('second')];
    events = [];
    engines[0]!.before = (work) => {
      if (work === failing && engines[0]!.steps.length === steps) throw new Error('the GPU was lost');
    };
    const model = await load();
    expect(await model.fit(request, call)).toEqual(expected);
    expect(emitted('onEpoch')).toEqual(expected);
    expect([about.engine, await biasesOf(model)]).toEqual(['second', [1.25, 0.5, 3.5]]);
  });
});

describe('the model of a run', () => {
  const folder = toyFolder();
  const [weights, nextWeights] = [rawFloats(3, 2, 1), rawFloats(4, 5, 6)];
  const artifacts = refOf(folder['manifest.json']!);
  const shared = { artifacts, weights: refOf(weights), round: 3, answers: 17, unlearned: [1] } as never as SharedModel;
  const run: SharedSource = { url: 'https://gateway.invalid/', token: 'key', run: 'r', artifacts, dataset: {}, shared };
  const columns = [
    { type: 'number', name: 'age', low: 0, high: 100, unit: 'years' },
    { type: 'category', name: 'town', categories: ['Lyon'] },
  ];
  const table = { columns, label: { type: 'classes', name: 'pet', classes: CLASSES } };
  const source = { ...run, dataset: { table, scaling: { mean: [40, 0, 0], deviation: [5, 1, 2] } } };

  beforeEach(() => {
    const objects = [...Object.values(folder), weights, nextWeights];
    serve(Object.fromEntries(objects.map((bytes) => [`objects/${refOf(bytes).sha256}`, bytes])));
  });

  test('has its shared weights, and only the classes that it has learned', async () => {
    expect(await biasesOf(await load(run))).toEqual([3, 2, 1]);
    expect(about).toMatchObject({ round: 3, answers: 17, classes: ['cat', 'eel'] });
    expect(new Set(requests.map(({ headers }) => headers.get('authorization')))).toEqual(new Set(['Bearer key']));
  });

  test('is updated once for each new round or new weights, but not to another model', async () => {
    const model = await load(run);
    const [replaced, later] = [3, 4].map((round) => ({ ...shared, weights: refOf(nextWeights), round, answers: 20 }));
    const updates = [];
    for (const version of [shared, replaced, replaced, later, later]) updates.push(await model.update(version!));
    expect(updates).toEqual([false, true, false, true, false]);
    await expect(model.update({ ...shared, artifacts: refOf(weights) })).rejects.toMatchObject({ code: 'weights' });
    expect([about.round, about.answers, await biasesOf(model)]).toEqual([4, 20, [4, 5, 6]]);
  });

  test('names the columns of its table', async () => {
    await load(source);
    expect(about.columns).toEqual([
      { name: 'age', type: 'number', required: true, choices: [], unit: 'years' },
      { name: 'town', type: 'category', required: false, choices: ['Lyon'], unit: '' },
    ]);
  });

  const convert = (examples: object[], labels: (string | number)[]) =>
    newModel().convertEach({ source, cacheBytes: 0, examples: examples as never, labels }, call);

  test('converts each row into a standardised shard, whose digest is its id', async () => {
    const rows = [
      { town: 'Oslo', age: 55 },
      { age: '30', town: 'Lyon' },
    ];
    const { noun, each } = await convert(rows, [2, 'dog']);
    expect(noun).toBe('examples');
    expect(each.map(({ label, index, content }) => [label, index, content.example])).toEqual([
      ['eel', 2, rows[0]],
      ['dog', 1, rows[1]],
    ]);
    expect(each.flatMap(({ content }) => [...readVectors(content.shard).data])).toEqual([3, 0, 0.5, -2, 1, 0]);
    for (const { id, content } of each) expect(id).toBe(refOf(content.shard).sha256);
  });

  test.each([{ age: 55 }, { age: null, town: 'Oslo' }, { age: 'old', town: 'Oslo' }])('refuses the row %j', (row) =>
    expect(convert([row], [0])).rejects.toMatchObject({ code: 'examples' }),
  );
});

describe('texts', () => {
  const classifier = {
    kind: 'text-classification',
    model: { tokens: 3, vocabulary: 256, padding: 0, classes: CLASSES },
  };

  test('a long text gets the strongest evidence of its sentences, and long ids are cut', async () => {
    const model = await load(chosen(toyFolder(classifier)));
    events = [];
    const results = await model.predict({ examples: ['az', 'z. a!', [9, 0, 0, 200], [0, 0, 9]], top: 1 }, call);
    const score = expect.any(Number) as number;
    expect(results.flat()).toEqual([
      { label: 'dog', score },
      { label: 'cat', score, pieces: 2, isCut: false },
      { label: 'cat', score, pieces: 1, isCut: true },
      { label: 'eel', score },
    ]);
    expect(emitted('onProgress')).toEqual([2, 2, 3, 4].map((loaded) => ({ loaded, total: 4 })));
  });

  test.each([[[256]], [[-1]], [[1.5]]])('%j is no token id', async (ids) => {
    const model = await load(chosen(toyFolder(classifier)));
    await expect(model.predict({ examples: [[255], ids], top: 1 }, call)).rejects.toThrow('value 0 of example 1');
  });

  test('a language model trains on the end of a text, with the next token at each position', async () => {
    const classes = Array.from({ length: 256 }, (_, id) => `token ${id}`);
    const model = await load(chosen(toyFolder({ kind: 'text', model: { tokens: 3, classes } })));
    const fit = (examples: string[], labels: (string | number)[]) =>
      model.fit({ training: { examples, labels }, shuffle: false }, call);
    await fit(['zzabc', 'bcd', 'cde'], [' ', 'token 7', 9]);
    expect(engines[0]!.steps).toEqual([{ firsts: [97, 98, 99], targets: [98, 99, 32, 99, 100, 7, 100, 101, 9] }]);
    await expect(fit(['ab'], ['c'])).rejects.toMatchObject({ code: 'examples' });
    await expect(fit(['abc'], ['de'])).rejects.toMatchObject({ code: 'labels' });
  });
});

test('a regression is scored against the exact labels, in deviations and as R²', async () => {
  const model = { values: 3, classes: ['10', '20', '30'], quantity: { mean: 20, deviation: 4 } };
  const regression = await load(chosen(toyFolder({ kind: 'regression', model })));
  await regression.restore(new Blob([rawFloats(0, 0, 0)]));
  const examples = [2, 22, 38].map((estimate) => [10, 20, 30].map((level) => -(((estimate - level) / 4) ** 2)));
  expect((await regression.predict({ examples, top: 3 }, call)).flat()).toEqual([
    { label: '10', score: 1, value: 2 },
    { label: '20', score: 1, value: 22 },
    { label: '30', score: 1, value: 38 },
  ]);
  expect(await regression.evaluate({ examples, labels: [6, 14, 40] }, call)).toEqual({
    loss: expect.closeTo((4 ** 2 + 8 ** 2 + 2 ** 2) / 16 / 3, 6),
    accuracy: expect.closeTo(1 - 84 / (14 ** 2 + 6 ** 2 + 20 ** 2), 6),
  });
  await expect(regression.evaluate({ examples, labels: [6, '14', 40] }, call)).rejects.toThrow('label 1');
});
