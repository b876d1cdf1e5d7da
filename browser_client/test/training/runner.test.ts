import { createHash } from 'node:crypto';
import { describe, expect, test, vi } from 'vitest';
import { MemoryFeatures } from '../../src/objects/feature_cache';
import { ObjectStore } from '../../src/objects/store';
import { NO_DEMANDS } from '../../src/privacy/policy';
import type { Ref, Task } from '../../src/schemas/generated/protocol';
import type { Engine, EngineMaker } from '../../src/training/engine';
import type { PoolOptions } from '../../src/training/engine_pool';
import { TaskRunner } from '../../src/training/runner';
import type { TrainerEvent } from '../../src/training/trainer';
import { memoryCache } from '../fakes';
import { openSeal, protectionOf, termsOf } from '../privacy/helpers';
import { shardOf, vectors } from '../vectors';

// Node lacks the storage in which a browser counts its protected rounds.
vi.mock('../../src/privacy/own_rounds', () => ({ claimRound: async () => 'granted' }));

/** Predicts class 0 for every image and records its calls. */
class CountingEngine implements Engine {
  constructor(private readonly calls: string[]) {}

  async begin(_: Float32Array, learningRate: number): Promise<void> {
    this.calls.push(`begin ${learningRate}`);
  }
  async features(pixels: Float32Array<ArrayBuffer>): Promise<Float32Array<ArrayBuffer>> {
    return pixels;
  }
  async predict(_: Float32Array, count: number): Promise<Float32Array> {
    return new Float32Array(2 * count);
  }
  async trainStep(): Promise<number> {
    this.calls.push('step');
    return 1;
  }
  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    return Float32Array.of(3);
  }
  async release(): Promise<void> {
    this.calls.push('release');
  }
}

/** An engine with frozen layers. */
class FrozenEngine extends CountingEngine {
  constructor(private readonly record: string[]) {
    super(record);
  }
  override async features(pixels: Float32Array<ArrayBuffer>, count = 0): Promise<Float32Array<ArrayBuffer>> {
    this.record.push(`features of ${count}`);
    return pixels.slice();
  }
}

/** FeatureCache that record their names. */
class NamingFeatures extends MemoryFeatures {
  readonly names = new Set<string>();
  override put(results: Parameters<MemoryFeatures['put']>[0]): Promise<void> {
    for (const { name } of results) this.names.add(name);
    return super.put(results);
  }
}

class FailingEngine extends CountingEngine {
  override trainStep = (): Promise<number> => Promise.reject(new Error('the GPU is gone'));
  override release = (): Promise<void> => new Promise(() => undefined);
}

class Setup {
  readonly objects = new Map<string, Uint8Array<ArrayBuffer>>();
  readonly fetched: string[] = [];
  readonly calls: string[] = [];
  readonly maker: EngineMaker = {
    opens: 'counting',
    preference: 0,
    whyNot: async () => null,
    label: async () => 'counting engine',
    measure: async () => ({ speed: 20, cpuSpeed: null }),
    open: async (_, files) => {
      this.calls.push(`open ${[...files].map(([role, bytes]) => `${role}=${new TextDecoder().decode(bytes)}`).join()}`);
      return files.has('prefix') ? new FrozenEngine(this.calls) : new CountingEngine(this.calls);
    },
  };
  readonly options: { -readonly [K in keyof PoolOptions]: PoolOptions[K] } = {
    engines: new Map([['counting', this.maker]]),
    wanted: '',
    deviceGigabytes: 8,
    wasmFolder: './',
    threads: 1,
  };
  readonly events: TrainerEvent[] = [];
  onEvent: (event: TrainerEvent) => void = () => undefined;
  stepBytes = 10;
  readonly results = new NamingFeatures();
  readonly runner = new TaskRunner(
    this.options,
    new ObjectStore(
      'http://gateway/objects/',
      memoryCache('http://gateway/objects/'),
      undefined,
      (async (url: string) => {
        const digest = url.slice(-64);
        this.fetched.push(digest);
        const body = this.objects.get(digest);
        return new Response(body ?? null, { status: body === undefined ? 404 : 200 });
      }) as typeof fetch,
      () => Promise.resolve(),
    ),
    (event) => {
      this.events.push(event);
      this.onEvent(event);
    },
    this.results,
  );

  put(data: string | Uint8Array): Ref {
    const bytes = Uint8Array.from(Buffer.from(data));
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    this.objects.set(sha256, bytes);
    return { size: bytes.length, sha256 };
  }

  spec(changes: object = {}, manifestChanges: object = {}): Ref {
    const manifest = {
      version: 1,
      name: 'm',
      model: { image_size: 1, channels: 1, classes: ['a', 'b'], mean: [0.5], std: [0.5] },
      inputs: ['x', 'y'],
      outputs: ['loss', 'logits'],
      label_smoothing: 0,
      optimizer: {
        stateless: true,
        learning_rate: 0.1,
        learning_rate_initializer: 'rate',
        weight_decay: 0,
        clip_norm: null,
      },
      trainable_count: 1,
      files: { weights: this.put('the weights'), trainable: this.put('never fetched') },
      engines: { counting: ['weights'] },
      memory: { parameters: 100, forward_per_image: 10, step_per_image: this.stepBytes },
      ...manifestChanges,
    };
    return this.put(
      JSON.stringify({
        ...vectors<{ spec: object }>('protocol').spec,
        artifacts: this.put(JSON.stringify(manifest)),
        base_model: this.put(new Uint8Array(Float32Array.of(1).buffer)),
        ...changes,
      }),
    );
  }

  task(labels: number[], spec = this.spec()): Task {
    const header = JSON.stringify({
      images: { dtype: 'U8', shape: [labels.length, 1, 1, 1], data_offsets: [0, labels.length] },
    });
    const file = Buffer.concat([Buffer.alloc(8), Buffer.from(header), Buffer.alloc(labels.length)]);
    file.writeBigUInt64LE(BigInt(header.length));
    return {
      run: 'r',
      round: 1,
      user: 'u',
      shard: this.put(file),
      labels,
      spec,
      seed: 1,
      epochs: null,
      state: null,
      holder: null,
      weights: [],
    };
  }

  kinds(): string[] {
    return this.events.map(({ type }) => type);
  }
}

describe('the task runner', () => {
  test('rejects a model that is too large before downloading it', async () => {
    const setup = new Setup();
    setup.stepBytes = 2 ** 40;
    await setup.runner.run('a', setup.task([0, 1]));
    const reason = setup.events.map((event) => (event.type === 'failed' ? event.reason : '')).join('');
    expect(reason).toMatch(/needs about \d+\.\d GiB .* this browser has 3\.6 GiB/);
    expect(setup.calls).toEqual([]);
    // Only shard, spec and manifest.
    expect(new Set(setup.fetched).size).toBeLessThanOrEqual(3);
  });

  test('returns the encoded delta with its digest', async () => {
    const setup = new Setup();
    await setup.runner.run('a', setup.task([0, 1]));
    expect(setup.kinds()).toEqual(['started', 'ready', 'progress', 'progress', 'done']);
    const bytes = new Uint8Array(Float32Array.of(2).buffer);
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    const metrics = { mismatched_images: 1, fetch_s: expect.any(Number) as number };
    expect(setup.events.at(-1)).toMatchObject({ lease: 'a', bytes, sha256, metrics });
  });

  test('downloads the user’s state and the control variate, and appends the new state to the update', async () => {
    const setup = new Setup();
    const put = (value: number) => setup.put(new Uint8Array(Float32Array.of(value).buffer));
    const spec = setup.spec({ has_control: true, control: put(4), learning_rate: 0.5, augmentations: 0 });
    await setup.runner.run('a', { ...setup.task([1], spec), state: put(2) });
    // The engine moves the parameter from 1 to 3. The difference of the control variates, 2, moves it back by 0.5 · 2.
    const [delta, state] = [1, 2 - 4 + -1 / 0.5];
    const bytes = new Uint8Array(Float32Array.of(delta, state).buffer);
    expect(setup.events.at(-1)).toMatchObject({ type: 'done', bytes });
  });

  test.each([
    ['state', {}, "the user's state: 3 bytes are too few"],
    ['control variate', { control: true }, "the server's control variate: 3 bytes are too few"],
  ])('rejects a %s that is too short', async (_, { control = false }: { control?: boolean }, reason) => {
    const setup = new Setup();
    const short = setup.put(new Uint8Array(3));
    const spec = setup.spec({ has_control: true, control: control ? short : null });
    await setup.runner.run('a', { ...setup.task([1], spec), state: control ? null : short });
    expect(setup.events.at(-1)).toMatchObject({ type: 'failed', reason: expect.stringContaining(reason) });
  });

  test('ends the training of a task when its time limit has passed', async () => {
    const trained: number[] = [];
    for (const time_limit_s of [null, 1e-6]) {
      const setup = new Setup();
      await setup.runner.run('a', setup.task([1, 1, 1], setup.spec({ time_limit_s, epochs: 2, augmentations: 0 })));
      const done = setup.events.at(-1);
      trained.push(done?.type === 'done' ? done.metrics.trained_images : NaN);
    }
    expect(trained).toEqual([6, 1]);
  });

  test('opens one engine for all rounds of a model, and sets the learning rate of each', async () => {
    const setup = new Setup();
    await setup.runner.run('a', setup.task([0], setup.spec({ learning_rate: 0.5 })));
    await setup.runner.run('b', setup.task([1], setup.spec({ learning_rate: 0.25 })));
    expect(setup.calls).toEqual(['open weights=the weights', 'begin 0.5', 'begin 0.25', 'step']);
    expect(setup.events.find(({ type }) => type === 'ready')).toMatchObject({
      engine: 'counting engine',
      reason: 'counting: the only engine',
    });
  });

  test('releases the engine of one model before it opens that of another', async () => {
    const setup = new Setup();
    await setup.runner.run('a', setup.task([0]));
    await setup.runner.run('b', setup.task([0], setup.spec({}, { name: 'another' })));
    expect(setup.calls.map((call) => call.split(' ')[0])).toEqual(['open', 'begin', 'release', 'open', 'begin']);
  });

  test.each([
    ['an unknown kind of task', { kind: 'poetry' }, {}, 'unknown kind of task "poetry"'],
    ['artifacts for other engines', {}, { engines: { other: ['weights'] } }, 'files for other, not for counting'],
  ])('rejects %s before large downloads', async (_, spec, manifest, reason) => {
    const setup = new Setup();
    await setup.runner.run('a', setup.task([0, 1], setup.spec(spec, manifest)));
    expect(setup.events.at(-1)).toMatchObject({ type: 'failed', reason: expect.stringContaining(reason) });
    expect(setup.calls).toEqual([]);
    expect(setup.fetched.length).toBeLessThanOrEqual(2);
  });

  test.each([
    ['opening', { open: () => Promise.reject(new Error('no memory')) }, 'it cannot open the model: no memory'],
    ['a step', { open: async () => new FailingEngine([]) }, 'it failed: the GPU is gone'],
  ])('continues with another engine if one fails in %s, and keeps it', async (_, changes, reason) => {
    const setup = new Setup();
    const broken = { ...setup.maker, preference: 1, ...changes };
    setup.options.engines = new Map([
      ['broken', broken],
      ['counting', setup.maker],
    ]);
    setup.options.wanted = 'broken';
    await setup.runner.run('a', setup.task([0, 1]));
    await setup.runner.run('b', setup.task([0, 1]));
    const ready = setup.events.filter((event) => event.type === 'ready').map((event) => event.reason);
    expect(ready.at(-1)).toBe(`counting: broken cannot be used: ${reason}`);
    expect(setup.events.filter(({ type }) => type === 'done')).toHaveLength(2);
    expect(setup.calls.filter((call) => call.startsWith('open'))).toHaveLength(1);
  });

  test('reports every reason if no engine can train a task, and tries all engines again for the next', async () => {
    const setup = new Setup();
    let opened = 0;
    const open = async (): Promise<Engine> => (++opened === 1 ? new FailingEngine([]) : new CountingEngine([]));
    setup.options.engines = new Map([['counting', { ...setup.maker, open }]]);
    await setup.runner.run('a', setup.task([1]));
    const reason = 'counting cannot be used: it failed: the GPU is gone';
    expect(setup.events.at(-1)).toEqual({ type: 'failed', lease: 'a', reason, isMasked: false });
    await setup.runner.run('b', setup.task([1]));
    expect(setup.kinds().at(-1)).toBe('done');
  });

  test('reports the engine, or rejects an unknown one, before any download', async () => {
    const setup = new Setup();
    await setup.runner.engines.announce();
    expect(setup.events).toEqual([{ type: 'ready', engine: 'counting engine', reason: 'counting: the only engine' }]);
    setup.options.wanted = 'another';
    await expect(setup.runner.engines.announce()).rejects.toMatchObject({ code: 'engine_unknown' });
    expect(setup.fetched).toEqual([]);
  });

  describe('measuring', () => {
    const SLOW_GPU = { speed: 5, cpuSpeed: 20 };
    const withGpu = (measure: EngineMaker['measure'], wanted = ''): Setup => {
      const setup = new Setup();
      setup.options.wanted = wanted;
      const gpu = { ...setup.maker, label: async () => 'the GPU', measure };
      setup.options.engines = new Map([
        ['gpu', gpu],
        ['counting', setup.maker],
      ]);
      return setup;
    };

    test('reports the speed without downloads or training', async () => {
      const setup = new Setup();
      await setup.runner.engines.measure();
      expect(setup.events.at(-1)).toEqual({ type: 'measured', speed: 20, threaded: true, reason: '20 GFLOP/s' });
      expect([setup.fetched, setup.calls]).toEqual([[], []]);
    });

    test('selects a GPU that is faster than the CPU', async () => {
      const setup = withGpu(async () => ({ speed: 200, cpuSpeed: 20 }));
      await setup.runner.engines.measure();
      expect(setup.events).toMatchObject([{ engine: 'the GPU' }, { speed: 200, threaded: false }]);
    });

    test.each([
      ['is slower than the CPU', async () => SLOW_GPU, 'it reaches 5 GFLOP/s, the CPU 20 GFLOP/s'],
      ['fails', () => Promise.reject(new Error('it takes too long')), 'it failed: it takes too long'],
    ])('does not select a GPU that %s, also for later tasks', async (_, measure, reason) => {
      const setup = withGpu(measure);
      await setup.runner.engines.measure();
      expect(setup.events).toMatchObject([
        { engine: 'counting engine', reason: expect.stringContaining(reason) },
        { speed: 20, threaded: false },
      ]);
      await setup.runner.run('a', setup.task([1]));
      const engines = setup.events.flatMap((event) => (event.type === 'ready' ? event.engine : []));
      expect(engines).toEqual(['counting engine', 'counting engine']);
    });

    test('keeps a requested engine', async () => {
      const slow = withGpu(async () => SLOW_GPU, 'gpu');
      await slow.runner.engines.measure();
      expect(slow.events).toMatchObject([{ engine: 'the GPU' }, { speed: 5 }]);
      const broken = withGpu(() => Promise.reject(new Error('it takes too long')), 'gpu');
      await broken.runner.engines.measure();
      expect(broken.events).toEqual([{ type: 'measured', speed: null, threaded: false, reason: 'not measured' }]);
      await broken.runner.run('a', broken.task([1]));
      expect(broken.events).toContainEqual(expect.objectContaining({ engine: 'the GPU' }));
    });
  });

  test('runs frozen layers once for each example, and stores nothing about the person’s own examples', async () => {
    const setup = new Setup();
    const files = { prefix: setup.put('frozen'), weights: setup.put('the weights') };
    const memory = { parameters: 100, forward_per_image: 2 ** 20, step_per_image: 10 };
    const spec = (round: number): Ref =>
      setup.spec({ round, augmentations: 0 }, { files, memory, engines: { counting: ['prefix', 'weights'] } });
    const first = setup.task([0, 1], spec(1));
    await setup.runner.run('a', first);
    await setup.runner.run('b', { ...setup.task([0, 1], spec(2)), round: 2 });
    expect(setup.calls.filter((call) => call.startsWith('features'))).toEqual(['features of 2']);
    const stored = setup.results.names.size;
    expect(stored).toBe(1);
    const shard = shardOf({ count: 1, height: 1, width: 1, channels: 1, data: Uint8Array.of(9) });
    setup.runner.trainOn({ run: 'r', terms: null, shard, labels: [1] });
    await setup.runner.run('c', { ...setup.task([0, 1], spec(3)), round: 3 });
    await setup.runner.guess({ type: 'guess', id: 1, spec: spec(3), shard });
    expect(setup.kinds().at(-1)).toBe('guessed');
    expect(setup.calls.filter((call) => call.startsWith('features'))).toEqual(['features of 2', 'features of 1']);
    expect(setup.results.names.size).toBe(stored);
  });

  test('trains places of any run on the person’s examples', async () => {
    const setup = new Setup();
    const files = { prefix: setup.put('frozen'), weights: setup.put('the weights') };
    const memory = { parameters: 100, forward_per_image: 2 ** 20, step_per_image: 10 };
    const spec = (run: string): Ref =>
      setup.spec(
        { run, augmentations: 0, encoding: 'float32' },
        { files, memory, engines: { counting: ['prefix', 'weights'] } },
      );
    const train = async (run: string): Promise<number | string> => {
      await setup.runner.run(run, { ...setup.task([1], spec(run)), run, shard: null, labels: [] });
      const last = setup.events.at(-1)!;
      return last.type === 'done' ? new Float32Array(last.bytes.buffer)[0]! : last.type;
    };
    const computed = (): string[] => setup.calls.filter((call) => /^(open|features)/.test(call));
    const shard = shardOf({ count: 2, height: 1, width: 1, channels: 1, data: Uint8Array.of(8, 9) });
    const own = { run: null, terms: null, shard, labels: [1, 1] };
    expect(await train('a')).toBe('refused');
    setup.runner.trainOn({ ...own, run: 'a' });
    expect(await train('b')).toBe('refused');
    setup.runner.trainOn(own);
    await setup.runner.guess({ type: 'guess', id: 1, spec: spec('c'), shard: null, top: 1 });
    expect(setup.events.at(-1)).toMatchObject({ guesses: [[{ index: 0 }], [{ index: 0 }]] });
    expect([await train('c'), await train('d')]).toEqual([2, 2]);
    setup.runner.trainOn({ ...own, verdicts: { wasWrong: [false, null], judged: 5, corrected: 3 } });
    await train('d');
    const metrics = { examples: 2, judged: 6, corrected: 4, mismatched_images: 0, predictions: [] };
    expect(setup.events.at(-1)).toMatchObject({ metrics });
    setup.runner.trainOn({ ...own, scale: 5 });
    setup.fetched.length = 0;
    expect(await train('e')).toBe(10);
    expect(setup.fetched).toEqual([spec('e').sha256]);
    expect(computed().slice(1)).toEqual(['features of 2']);
    setup.runner.trainOn(null);
    expect(await train('f')).toBe('refused');
    await setup.runner.guess({ type: 'guess', id: 2, spec: spec('f'), shard });
    expect(computed().slice(1)).toEqual(['features of 2', 'features of 2']);
  });

  test('predicts with the last model of a run, and trains nothing for that', async () => {
    const setup = new Setup();
    const begin = vi.spyOn(CountingEngine.prototype, 'begin');
    const shard = shardOf({ count: 1, height: 1, width: 1, channels: 1, data: Uint8Array.of(9) });
    const model = setup.put(new Uint8Array(Float32Array.of(7).buffer));
    await setup.runner.guess({ type: 'guess', id: 1, spec: setup.spec(), model, shard });
    expect(begin.mock.calls.map(([weights]) => [...weights])).toEqual([[7]]);
    begin.mockRestore();
    expect(setup.kinds().at(-1)).toBe('guessed');
    expect(setup.calls).not.toContain('step');
  });

  test('answers only the newest waiting guess of each series, so that no backlog holds up a task', async () => {
    const setup = new Setup();
    const shard = shardOf({ count: 1, height: 1, width: 1, channels: 1, data: Uint8Array.of(9) });
    const guess = (series: number, id: number): Promise<void> =>
      setup.runner.guess({ type: 'guess', id, series, spec: setup.spec(), shard });
    await Promise.all([0, 0, 1, 0].map(guess));
    expect(setup.events.flatMap((event) => (event.type === 'guessed' ? event.id : []))).toEqual([2, 3]);
  });

  test('downloads the data of the next task in advance', async () => {
    const setup = new Setup();
    const [first, second] = [setup.task([0]), setup.task([0, 1])];
    await setup.runner.run('a', first);
    await setup.runner.prepare(second);
    setup.fetched.length = 0;
    setup.objects.clear();
    await setup.runner.run('b', second);
    expect(setup.fetched).toEqual([]);
    expect(setup.kinds().at(-1)).toBe('done');
  });

  test('abandons a dropped task at its next step and continues with the next one', async () => {
    const setup = new Setup();
    setup.onEvent = (event) => {
      if (event.type === 'progress' && event.lease === 'a') setup.runner.drop('a');
    };
    await Promise.all([setup.runner.run('a', setup.task([1, 1, 1])), setup.runner.run('b', setup.task([0]))]);
    expect(setup.calls.filter((call) => call === 'step')).toHaveLength(0);
    expect(setup.kinds()).toEqual(['started', 'ready', 'progress', 'dropped', 'started', 'progress', 'done']);
  });

  test('ignores a drop for another lease', async () => {
    const setup = new Setup();
    setup.onEvent = () => setup.runner.drop('b');
    await setup.runner.run('a', setup.task([1]));
    expect(setup.kinds().at(-1)).toBe('done');
  });

  test.each([
    [
      'a missing object',
      (setup: Setup) => setup.task([0], { size: 1, sha256: '0'.repeat(64) }),
      'did not provide object',
    ],
    ['a damaged spec', (setup: Setup) => setup.task([0], setup.put('{}')), 'spec.run'],
    [
      'an unknown encoding',
      (setup: Setup) => setup.task([0], setup.spec({ encoding: 'zip' })),
      'unknown encoding "zip"',
    ],
  ])('reports %s and can train the next task', async (_, broken, reason) => {
    const setup = new Setup();
    await setup.runner.run('a', broken(setup));
    expect(setup.events.at(-1)).toMatchObject({ type: 'failed', lease: 'a', reason: expect.stringContaining(reason) });
    await setup.runner.run('b', setup.task([0]));
    expect(setup.kinds().at(-1)).toBe('done');
  });
});

describe('a protected task', () => {
  const protectedTask = (setup: Setup): Task =>
    setup.task([1], setup.spec({ run: 'r', round: 1, encoding: 'masked', protection: protectionOf() }));

  test('is masked, sealed for its spec, and has blank metrics', async () => {
    const setup = new Setup();
    const task = protectedTask(setup);
    await setup.runner.run('a', task);
    const { bytes, seals, metrics } = setup.events.find((event) => event.type === 'done')!;
    expect(bytes).toHaveLength(8 * 4);
    expect(await openSeal(seals![1]!, task, 'north')).toHaveLength(32);
    expect(metrics).toEqual({
      predictions: [],
      examples: 1,
      mismatched_images: 0,
      trained_images: 0,
      platform: 'browser',
    });
  });

  test('takes as many steps on own examples, however many of them are misclassified', async () => {
    const stepsOn = async (labels: number[], isOwn: boolean): Promise<number> => {
      const setup = new Setup();
      const shard = shardOf({ count: 2, height: 1, width: 1, channels: 1, data: Uint8Array.of(8, 9) });
      if (isOwn) setup.runner.trainOn({ run: 'r', terms: termsOf(), shard, labels });
      await setup.runner.run('a', setup.task(labels, protectedTask(setup).spec));
      expect(setup.events.at(-1)).toMatchObject({ type: 'done', metrics: { trained_images: 0 } });
      return setup.calls.filter((call) => call === 'step').length;
    };
    expect(await stepsOn([0, 0], false)).toBe(0);
    const all = await stepsOn([1, 1], false);
    expect(all).toBeGreaterThan(0);
    expect([await stepsOn([0, 0], true), await stepsOn([1, 1], true)]).toEqual([all, all]);
  });

  test('is not trained if the gateway sends another spec than the seals would name', async () => {
    const setup = new Setup();
    const task = protectedTask(setup);
    const spec = Buffer.from(setup.objects.get(task.spec.sha256)!).toString().replace('"clip_norm":1', '"clip_norm":9');
    setup.objects.set(task.spec.sha256, new TextEncoder().encode(spec));
    await setup.runner.run('a', task);
    expect(setup.events).toMatchObject([{ type: 'failed', reason: expect.stringContaining('digest') }]);
  });

  test('marks a failure that may describe the examples', async () => {
    const setup = new Setup();
    await setup.runner.run('a', { ...protectedTask(setup), labels: [1, 1] });
    expect(setup.events.at(-1)).toMatchObject({ type: 'failed', isMasked: true });
  });

  test('is required from the moment of the demand, also of the task in training', async () => {
    const setup = new Setup();
    setup.onEvent = ({ type }) =>
      type === 'started' && setup.runner.follow({ ...NO_DEMANDS, requiresProtection: true });
    await setup.runner.run('a', setup.task([1]));
    expect(setup.kinds().at(-1)).toBe('refused');
  });
});
