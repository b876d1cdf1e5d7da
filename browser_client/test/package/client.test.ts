// @vitest-environment happy-dom
/** What `Client` asks, stores and sends, between a gateway and workers that the test plays. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { inStore } from '../../src/objects/database';
import type { ClientOptions, Offer } from '../../src/package/api';
import { Client, Model } from '../../src/package/client';
import type { Policy } from '../../src/privacy/policy';
import { after, GATEWAY, holdStoredRuns, idOf, pass, shardOf, signed, site, TOKEN, useWebsite } from './website';

useWebsite();

let clients: Client[];
let offers: Offer[];
let decision: unknown;

beforeEach(() => {
  clients = [];
  offers = [];
  decision = true;
});
afterEach(() => clients.forEach((client) => client.stop()));

function newClient(options: Partial<ClientOptions> = {}, gateway = GATEWAY): Client {
  const consent = (offer: Offer): boolean => {
    offers.push(offer);
    return decision as boolean;
  };
  clients.push(new Client(gateway, { token: ` ${TOKEN}\n`, consent, ...options }));
  return clients.at(-1)!;
}

async function started(client = newClient()): Promise<Client> {
  client.start();
  await pass();
  return client;
}

const policy = (): Policy => site.trainer.got<{ policy: Policy }>('policy').at(-1)!.policy;

describe('before the consent', () => {
  test.each([false, 'yes', 1, undefined])('the answer %s starts no worker and no connection', async (answer) => {
    decision = answer;
    expect((await started()).state.phase).toBe('declined');
    expect([site.workers, site.sockets]).toEqual([[], []]);
  });

  test('the token goes to a server only after that has shown to be a gateway', async () => {
    await started();
    const [first, ...others] = site.requests;
    expect(first).toEqual({ path: 'client.json', token: null });
    expect(new Set(others.map(({ token }) => token))).toEqual(new Set([`Bearer ${TOKEN}`]));
  });

  test.each<[string, () => unknown]>([
    ['unreachable', () => (site.isDown = true)],
    ['version', () => (site.info.protocols = [0, 2])],
    ['origin_refused', () => (site.info.origin_allowed = false)],
    ['role', () => (site.me.role = 'watch')],
    ['engine_unavailable', () => (site.manifest.engines = {})],
    ['run_refused', () => (site.line.helpers = signed('another'))],
    ['run_refused', () => (site.line.helpers = signed(site.run)) && vi.stubGlobal('isSecureContext', false)],
  ])('the client fails with %s, and asks nothing', async (code, arrange) => {
    arrange();
    expect((await started()).state).toMatchObject({ phase: 'failed', error: { code } });
    expect([offers, site.workers]).toEqual([[], []]);
  });

  test.each([
    ['gateway.invalid', 'options'],
    ['http://gateway.invalid', 'mixed_content'],
    ['ws://localhost.invalid', 'mixed_content'],
    ['http://127.0.0.1:8080', undefined],
    ['http://a.localhost', undefined],
  ])('a page with HTTPS gets for the address %s the error %s', async (address, code) => {
    vi.stubGlobal('location', new URL('https://shop.invalid/'));
    expect((await started(newClient({}, address))).state.error?.code).toBe(code);
    expect(site.requests.length > 0).toBe(code === undefined);
  });

  test.each([{ consent: true }, { name: 'a b' }, { tokn: 'a' }])('the options %j are refused', (options) => {
    expect(() => newClient(options as never)).toThrow(expect.objectContaining({ code: 'options' }));
  });

  test('the offer counts the files of the package’s engine, and no others', async () => {
    await started();
    expect(offers).toMatchObject([{ runs: [site.run], downloads: expect.stringContaining('(7 MB)') }]);
  });

  test('a client that is started, stopped and started again asks once', async () => {
    const client = newClient();
    client.start();
    client.stop();
    await started(client);
    expect([offers.length, site.living('trainer').length]).toEqual([1, 1]);
  });

  test('an agreement after a stop starts nothing', async () => {
    let agree!: (agrees: boolean) => void;
    decision = new Promise((resolve) => (agree = resolve));
    const client = await started();
    client.stop();
    agree(true);
    await pass();
    expect([client.state.phase, site.workers]).toEqual(['idle', []]);
  });

  test('a protected run is offered once all its helpers have signed', async () => {
    site.line.helpers = { ...signed(site.run), north: null };
    const client = await started();
    expect([client.state.phase, offers]).toEqual(['waiting', []]);
    site.line.helpers = signed(site.run);
    await pass(3_000);
    expect([client.state.phase, offers.length]).toEqual(['connecting', 1]);
  });

  test('a finished run is not offered', async () => {
    site.finish();
    expect([(await started()).state.phase, offers]).toEqual(['finished', []]);
  });
});

describe('the agreement', () => {
  const addRun = (helpers: object | null): void => {
    site.me.run = null;
    site.line.helpers = signed(site.run, { noise: 2, min_users: 11 }, ['own', 'north', 'south']);
    site.runs.push({ run: 'other', status: 'waiting', helpers });
  };

  test('holds tasks to the least protection of all runs, and to the helpers that they share', async () => {
    addRun(signed('other', { noise: 0.7, min_users: 30 }, ['south', 'own']));
    await started();
    expect(policy()).toMatchObject({ requiresProtection: true, minNoise: 0.7, minUsers: 11 });
    expect([...policy().pins.keys()]).toEqual(['own', 'south']);
  });

  test('demands nothing if one of the runs is plain', async () => {
    addRun(null);
    await started();
    expect(policy()).toMatchObject({ requiresProtection: false, minNoise: 0, minUsers: 0, pins: new Map() });
  });

  test.each([
    [1, 'the same terms', {}, ['own', 'north']],
    [2, 'less noise', { noise: 0.4 }, ['own', 'north']],
    [2, 'another helper', {}, ['own', 'south']],
  ])('is asked for %i times if the client starts again with %s', async (times, _, terms, helpers) => {
    site.line.helpers = signed(site.run);
    const client = await started();
    client.stop();
    site.line.helpers = signed(site.run, terms, helpers);
    await started(client);
    expect(offers).toHaveLength(times);
  });
});

describe('a client that trains', () => {
  test('reports its task, and counts its updates across sessions', async () => {
    const client = await started();
    await site.welcome();
    site.places.round = 4;
    const lease = await site.assign();
    const progress = { phase: 'training', images_seen: 2, share: 0.25, loss: 1.5 } as never;
    site.trainer.reply({ type: 'progress', lease, progress, predictions: [] });
    const task = { run: site.run, round: 4, share: 0.25, loss: 1.5, own: false };
    expect(client.state).toEqual({ ...task, phase: 'training', updates: 0, engine: 'toy', visitor: null, error: null });
    await site.compute(lease);
    await site.accept(lease);
    client.stop();
    expect([site.isConnected, site.living('trainer'), site.living('ticker')]).toEqual([false, [], []]);
    await started(client);
    await site.serveTask();
    expect(client.state).toMatchObject({ phase: 'waiting', updates: 2 });
  });

  test('finishes its task after a pause, and continues with the same worker', async () => {
    const client = await started();
    await site.welcome();
    const lease = await site.assign();
    client.pause();
    expect(client.state.phase).toBe('training');
    await site.compute(lease);
    await site.accept(lease);
    expect([client.state.phase, client.state.updates, site.isConnected]).toEqual(['paused', 1, false]);
    await started(client);
    expect([site.isConnected, site.workers.length, offers.length]).toEqual([true, 2, 1]);
  });

  test.each([
    ['finished', () => undefined],
    ['waiting', () => (site.me.run = null)],
  ])('is %s after the end of the run, depending on its token', async (phase, arrange) => {
    arrange();
    const client = await started();
    await site.welcome();
    site.finish();
    await pass(1_000);
    expect([client.state.phase, site.isConnected]).toEqual([phase, phase === 'waiting']);
  });

  test('asks for the end of the run ever more rarely, down to once a minute', async () => {
    await started();
    site.requests.length = 0;
    await pass((1 + 2 + 4 + 8 + 16 + 32 + 60 + 60) * 1_000);
    expect(site.requests.map(({ path }) => path)).toEqual(Array(8).fill('runs'));
  });

  test.each([
    ['engine_crashed: no', 'engine_crashed'],
    ['engine_unavailable: a.wasm did not load', 'files'],
    ['Something else', 'training'],
  ])('that is unable with "%s" fails with the code %s', async (reason, code) => {
    const client = await started();
    site.trainer.reply({ type: 'unable', reason });
    expect([client.state.phase, client.state.error?.code, site.living('trainer')]).toEqual(['failed', code, []]);
  });

  test.each([false, true])(
    'keeps the screen on for ten minutes after a task, if asked to (%s)',
    async (keepScreenOn) => {
      const locks = new Set<object>();
      const request = async (): Promise<object> => {
        const lock = Object.assign(new EventTarget(), { release: async () => locks.delete(lock) });
        locks.add(lock);
        return lock;
      };
      vi.stubGlobal('navigator', { wakeLock: { request } });
      const tick = async (ms: number): Promise<number> => {
        await pass(ms);
        site.living('ticker')[0]!.reply(null as never);
        await pass();
        return locks.size;
      };
      await started(newClient({ keepScreenOn }));
      await site.welcome();
      const lease = await site.assign();
      await tick(4_000);
      await site.compute(lease);
      expect([await tick(599_999), await tick(1)]).toEqual([keepScreenOn ? 1 : 0, 0]);
    },
  );

  test('calls a listener after changes, until it unsubscribes', async () => {
    const [client, listener] = [await started(), vi.fn()];
    const unsubscribe = client.subscribe(listener);
    client.stop();
    client.stop();
    expect(listener).not.toHaveBeenCalled();
    await pass();
    client.start();
    unsubscribe();
    await pass();
    expect(listener).toHaveBeenCalledOnce();
  });
});

describe('own examples', () => {
  const use = (client: Client, ...texts: string[]): Promise<void> =>
    after(client.use(texts, Array<string>(texts.length).fill('eggs')));

  test('need another consent, but replacing them or taking them away does not', async () => {
    const client = await started();
    await use(client, 'a');
    expect(site.own).toMatchObject({ run: site.run, terms: null, labels: [2], shard: shardOf('a'), isPublic: true });
    await use(client, 'bb', 'ccc');
    expect(site.own!.shard).toEqual(shardOf('bb', 'ccc'));
    await use(client);
    expect([site.own, offers.length, site.living('trainer').length, site.living('model')]).toEqual([null, 2, 1, []]);
  });

  test('reach no trainer if the visitor declines that consent', async () => {
    const client = await started();
    decision = false;
    await use(client, 'a');
    expect([client.state.phase, site.isConnected]).toEqual(['declined', false]);
    expect(site.workers.flatMap((worker) => worker.got('own'))).toEqual([{ type: 'own', examples: null }]);
  });

  test('that are given while the offer is open are not covered by it', async () => {
    let agree!: (agrees: boolean) => void;
    decision = new Promise((resolve) => (agree = resolve));
    const client = await started();
    await use(client, 'a');
    decision = false;
    agree(true);
    await pass();
    expect([client.state.phase, offers.length, site.living('trainer')]).toEqual(['declined', 2, []]);
  });

  test('do not start a paused client', async () => {
    const client = await started();
    client.pause();
    await use(client, 'a');
    expect([client.state.phase, offers.length, site.isConnected]).toEqual(['paused', 1, false]);
  });

  test('stay out of the rounds that have used them, also after a new start', async () => {
    const client = newClient();
    await use(client, 'a');
    await started(client);
    await site.welcome();
    for (const round of [3, 4, 6]) {
      site.places.round = round;
      const lease = await site.assign();
      site.trainer.reply({ type: 'started', lease, own: round !== 4, terms: null } as never);
      await site.compute(lease);
    }
    client.stop();
    await started(client);
    expect(site.own!.usedRounds).toEqual([3, 6]);
  });

  test.each([false, true])('are announced to the gateway only without masks (masks: %s)', async (isMasked) => {
    if (isMasked) site.line.helpers = signed(site.run);
    const client = newClient();
    await use(client, 'a');
    await started(client);
    await site.welcome();
    expect('own_examples_in' in site.socket.sent[0]!).toBe(!isMasked);
    expect(site.own!.terms?.noise).toBe(isMasked ? 0.5 : undefined);
  });

  test.each<[string, () => unknown]>([
    ['token', () => site.runs.push({ run: 'other', status: 'running' })],
    ['no_run', () => site.finish()],
    ['options', () => site.openForVisitors()],
    ['run_refused', () => (site.line.helpers = signed(site.run, { noise: 0.49 }))],
    ['run_refused', () => (site.line.helpers = signed(site.run, { min_users: 9 }))],
  ])('are refused with the code %s', async (code, arrange) => {
    arrange();
    await expect(use(newClient(), 'a')).rejects.toMatchObject({ code });
  });
});

describe('a visitor', () => {
  beforeEach(() => site.openForVisitors());

  const add = (client: Client, text: string, label = 'spam'): Promise<boolean> => after(client.add([text], [label]));
  const shown = ({ state }: Client): string[] =>
    state.visitor!.examples.map(({ example, label, state: answer }) => `${example as string} ${label} ${answer}`);
  const storedTexts = (): unknown[] => [...site.stored.values()].flatMap((record) => Object(record).example ?? []);

  async function withAnswer(): Promise<Client> {
    const client = newClient();
    await add(client, 'a');
    return client;
  }

  test('who declines leaves nothing behind', async () => {
    decision = false;
    expect(await add(await started(), 'a')).toBe(false);
    expect([site.stored.size, site.living('trainer'), site.sockets]).toEqual([0, [], []]);
  });

  test('sends all answers that are there when the place arrives, and is asked once', async () => {
    const client = await withAnswer();
    await site.welcome();
    await add(client, 'bb', 'eggs');
    const lease = await site.assign();
    const own = { run: site.run, labels: [1, 2], shard: shardOf('a', 'bb'), isPublic: true, sendsClassSums: true };
    expect(site.own).toMatchObject(own);
    expect([client.state.phase, shown(client)]).toEqual(['training', ['a spam waiting', 'bb eggs waiting']]);
    await site.compute(lease);
    await site.accept(lease);
    expect(shown(client)).toEqual(['a spam arrived', 'bb eggs arrived']);
    expect(client.state).toMatchObject({ updates: 1, visitor: { pseudonyms: ['visitor-7'], isStored: true } });
    expect([site.uploads, site.isConnected, offers.length]).toEqual([[idOf(lease)], false, 1]);
    expect(site.socket.types().filter((type) => type === 'ready')).toHaveLength(1);
  });

  test('whose update is rejected asks for another place', async () => {
    const client = await withAnswer();
    await site.welcome();
    const lease = await site.assign();
    await site.compute(lease);
    await site.send({ type: 'upload.rejected', lease, upload: 1, code: 'late', reason: 'late' } as never);
    expect([shown(client), client.state.updates, site.isConnected]).toEqual([['a spam waiting'], 0, true]);
  });

  test.each([
    [true, 'arrived'],
    [false, 'waiting'],
  ])('sends an answer in the next round only if it has not counted (counted: %s)', async (hasCounted, state) => {
    const client = await withAnswer();
    const lease = await site.serveTask();
    if (hasCounted) site.counted['place-1'] = idOf(lease);
    site.places.round = 2;
    await pass(2_000);
    expect([shown(client), site.isConnected]).toEqual([[`a spam ${state}`], !hasCounted]);
  });

  test.each<[string, (client: Client) => unknown]>([
    ['is deleted', (client) => client.forget(idOf('a'))],
    ['gets another label', (client) => client.relabel(idOf('a'), 'ham')],
    ['is deleted in another tab', () => newClient().forget()],
    ['is taken over by another tab', () => newClient().start()],
    ['belongs to a stopped client', (client) => client.stop()],
  ])('uploads nothing of an answer that %s during its update', async (_, change) => {
    const client = await withAnswer();
    await site.welcome();
    await site.assign();
    const [trainer, socket] = [site.trainer, site.socket];
    await after(Promise.resolve(change(client)));
    expect([trainer.isTerminated, socket.closed, site.uploads]).toEqual([true, true, []]);
  });

  test('uploads nothing for a round that has ended', async () => {
    await withAnswer();
    await site.welcome();
    const lease = await site.assign();
    site.places.round = 2;
    await pass(2_000);
    await site.compute(lease);
    expect([site.uploads, site.sockets.map(({ closed }) => closed)]).toEqual([[], [true, false]]);
  });

  test('keeps the engine for two minutes after the last answer', async () => {
    await withAnswer();
    await site.serveTask();
    await pass(119_999);
    expect(site.living('trainer')).toHaveLength(1);
    await pass(1);
    expect(site.living('trainer')).toEqual([]);
  });

  test('continues on a later visit under the same name, without being asked', async () => {
    const client = await withAnswer();
    await site.welcome();
    client.stop();
    const later = await started();
    await site.serveTask();
    expect([shown(later), offers.length]).toEqual([['a spam arrived'], 1]);
    expect(site.sockets[1]!.sent[0]).toEqual({ ...site.sockets[0]!.sent[0], visitor: true });
  });

  test('deletes the stored examples themselves, and with the last one the consent', async () => {
    const client = await withAnswer();
    await add(client, 'bb');
    await after(client.forget(idOf('a')));
    expect(storedTexts()).toEqual(['bb']);
    await after(client.forget());
    expect(storedTexts()).toEqual([]);
    await add(client, 'a');
    expect(offers).toHaveLength(2);
  });

  test('keeps an answer that is added while a deletion ends', async () => {
    const client = await withAnswer();
    const release = holdStoredRuns();
    const deleted = client.forget();
    await pass();
    const added = client.add(['bb'], ['spam']);
    await pass();
    await release();
    await after(Promise.all([deleted, added]));
    expect(storedTexts()).toEqual(['bb']);
  });

  test('changes and deletes answers without a gateway', async () => {
    (await withAnswer()).stop();
    site.isDown = true;
    await newClient().relabel(idOf('a'), 'eggs');
    await expect(newClient().relabel(idOf('b'), 'eggs')).rejects.toMatchObject({ name: 'FedbusError' });
    expect([...site.stored.values()]).toContainEqual(
      expect.objectContaining({ entries: [expect.objectContaining({ index: 2 })] }),
    );
    await newClient().forget();
    expect(storedTexts()).toEqual([]);
  });

  test('stores an answer during an outage, and sends it afterwards', async () => {
    const model = await after(Model.shared(GATEWAY, { token: TOKEN }));
    const client = await started();
    site.isDown = true;
    await add(client, 'a');
    expect([client.state.visitor!.status.answers, storedTexts(), site.sockets]).toEqual(['offline', ['a'], []]);
    site.isDown = false;
    await pass(2_000);
    expect([site.isConnected, site.living('model').length]).toEqual([true, 1]);
    model.close();
  });

  test('is told of a full disk, and keeps the earlier answers', async () => {
    const client = await withAnswer();
    site.isDiskFull = true;
    await expect(add(client, 'bb')).rejects.toMatchObject({ code: 'storage' });
    expect(shown(client)).toEqual(['a spam waiting']);
  });

  test('without storage keeps the answers in the page, and sends them', async () => {
    vi.mocked(inStore).mockRejectedValue(new Error('SecurityError'));
    const client = await withAnswer();
    await add(client, 'bb');
    await site.serveTask();
    expect([shown(client), client.state.visitor!.isStored]).toEqual([['a spam arrived', 'bb spam arrived'], false]);
  });

  test('of a protected run is told its terms, and holds the trainer to them', async () => {
    site.line.helpers = signed(site.run, { noise: 0, min_users: 12, max_participations: 4 });
    await withAnswer();
    const masks = { helpers: ['north'], visitors: 12, rounds: 4, epsilon: null };
    expect(offers[0]!.facts).toEqual({ examples: 'texts', server: 'gateway.invalid', hasClassSums: true, masks });
    expect(policy()).toMatchObject({ requiresProtection: true, minUsers: 12 });
  });

  test('who trains by gradient steps sends no class sums, and frees the engine after three rounds', async () => {
    site.line.has_class_sums = false;
    await withAnswer();
    for (const round of [1, 2, 3]) {
      expect(site.living('trainer')).toHaveLength(1);
      site.places.round = round;
      await site.welcome();
      const lease = await site.assign();
      expect(site.own!.sendsClassSums).toBe(false);
      await site.compute(lease);
      site.counted['place-1'] = idOf(lease);
      await site.accept(lease);
    }
    expect([site.uploads.length, site.living('trainer'), site.isConnected]).toEqual([3, [], false]);
  });

  test('keeps 200 answers, and makes room only by deleting the oldest that have counted', async () => {
    const client = await withAnswer();
    await add(client, 'bb');
    site.counted['place-1'] = idOf(await site.serveTask());
    site.places.round = 2;
    const texts = Array.from({ length: 199 }, (_, index) => `text ${index}`);
    await after(client.add(texts, Array<string>(199).fill('ham')));
    expect(storedTexts()).toEqual(['bb', ...texts]);
    await expect(after(client.add(['c', 'd'], ['ham', 'ham']))).rejects.toMatchObject({ code: 'examples' });
    expect(storedTexts()).toEqual(['bb', ...texts]);
  });

  test('gives no answer to a later run with the same name', async () => {
    const client = await withAnswer();
    site.line.started_at = '2026-01-03';
    await add(client, 'bb');
    expect([client.state.error?.code, site.isConnected]).toEqual(['no_run', false]);
    const later = await started();
    expect([shown(later), storedTexts(), site.isConnected]).toEqual([[], [], false]);
  });

  test('adds no new answer to a finished run', async () => {
    site.finish();
    await expect(add(newClient(), 'a')).rejects.toMatchObject({ code: 'no_run' });
    expect(offers).toEqual([]);
  });

  test('who stops while an answer is stored stays stopped', async () => {
    const client = newClient();
    const adding = client.add(['a'], ['ham']);
    client.stop();
    await after(adding);
    expect([client.state.phase, storedTexts(), site.sockets]).toEqual(['idle', ['a'], []]);
  });

  test.each([false, true])('opens an engine during the consent only for a downloaded model (%s)', async (hasModel) => {
    const model = hasModel ? await after(Model.shared(GATEWAY, { token: TOKEN })) : null;
    let agree!: (agrees: boolean) => void;
    decision = new Promise((resolve) => (agree = resolve));
    void newClient().add(['a'], ['ham']);
    await pass();
    expect([offers.length, site.living('trainer').length, site.sockets]).toEqual([1, hasModel ? 1 : 0, []]);
    agree(false);
    await pass();
    expect(site.living('trainer')).toEqual([]);
    model?.close();
  });

  test('polls every 2 seconds, and every 10 once nothing changes', async () => {
    await started();
    site.requests.length = 0;
    await pass(10_000);
    expect(site.requests).toHaveLength(5);
    await pass(29_999);
    expect(site.requests).toHaveLength(7);
  });
});

describe('a shared model', () => {
  test.each<[string, number, object, (model: Model) => unknown]>([
    ['is as the run has it', 1, {}, () => undefined],
    ['has the page’s own classes', 0, { classes: ['eggs', 'ham'] }, () => undefined],
    ['has been trained', 0, {}, (model) => model.fit(['a'], [0])],
  ])('that %s converts for a client %i times', async (_, times, options, change) => {
    const model = await after(Model.shared(GATEWAY, { token: TOKEN, ...options }));
    await change(model);
    await after(newClient().use(['a'], ['ham']));
    expect(site.workers[0]!.got('convert')).toHaveLength(times);
    model.close();
  });
});
