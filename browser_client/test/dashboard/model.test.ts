// @vitest-environment happy-dom
/** What the dashboard asks its gateway for, and which runs it follows. */
import { afterEach, expect, test, vi } from 'vitest';
import type { Model } from '../../src/dashboard/model';
import { GatewayApi } from '../../src/gateway/api';
import { RunFeed } from '../../src/gateway/feed';
import { newModel, useDom } from '../dom';
import { Story } from './story';
import { ADMIN, lineOf, pause, WATCHER } from './visit';

useDom();

const POLL_MS = 3_000;
const listeners = new Map<string, () => void>();
afterEach(() => listeners.clear());

/** Start a dashboard that draws nothing. Its listeners are kept here, so that they do not outlive the test. */
async function begin(address: string, answers: Record<string, unknown>) {
  vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout', 'setInterval', 'requestAnimationFrame'] });
  const listen = (type: string, listener: unknown): void => void listeners.set(type, listener as () => void);
  vi.stubGlobal('addEventListener', listen);
  vi.spyOn(document, 'addEventListener').mockImplementation(listen);
  const asked: string[] = [];
  vi.stubGlobal('fetch', async (url: URL) => {
    const path = url.pathname.slice(1);
    asked.push(path);
    const answer = answers[path] ?? (path.endsWith('status') ? { obstacles: [], runs: [] } : []);
    return answer instanceof Response ? answer.clone() : Response.json(answer);
  });
  const following = new Set<RunFeed>();
  vi.spyOn(RunFeed.prototype, 'isOpen', 'get').mockImplementation(function (this: RunFeed) {
    return following.has(this);
  });
  vi.spyOn(RunFeed.prototype, 'open').mockImplementation(function (this: RunFeed) {
    following.add(this);
  });
  vi.spyOn(RunFeed.prototype, 'close').mockImplementation(function (this: RunFeed) {
    following.delete(this);
  });
  history.replaceState(null, '', address);
  const model = newModel(new GatewayApi('http://gateway.test/', ''));
  model.begin();
  /** Let time pass, and return the paths that were requested since the last call. */
  const askedAfter = async (ms: number): Promise<string[]> => {
    vi.advanceTimersByTime(ms);
    await pause();
    return asked.splice(0);
  };
  return { model, askedAfter, first: await askedAfter(0) };
}

const followed = ({ opened }: Model): string[] =>
  [...opened].filter(([, { feed }]) => feed?.isOpen).map(([name]) => name);

async function go(address: string): Promise<void> {
  history.replaceState(null, '', address);
  listeners.get('hashchange')!();
  await pause();
}

/** Give an opened run the events of a story. */
function deliver(model: Model, story: Story): void {
  const { playback } = model.run(story.run);
  for (const { json, sequence, time } of story.playback.entries) playback.push(json, sequence, time);
  playback.caughtUp();
  playback.work(Infinity);
}

test.each([
  { address: '#/', me: ADMIN, paths: ['me', 'runs', 'clients', 'sites', 'status'] },
  { address: '#/', me: WATCHER, paths: ['me', 'runs'] },
  { address: '#/new', me: ADMIN, paths: ['me', 'runs', 'sites', 'status'] },
  { address: '#/runs/a', me: ADMIN, paths: ['me', 'clients', 'runs/a/status'] },
  { address: '#/runs/a/rounds/1', me: ADMIN, paths: ['me', 'runs/a/status'] },
  { address: '#/runs/s/rounds/1', me: ADMIN, paths: ['me', 'sites', 'runs/s/status'] },
])('$address polls only what it shows and the role $me.role gets', async ({ address, me, paths }) => {
  const { model, askedAfter, first } = await begin(address, { me, runs: [lineOf('a'), lineOf('s')] });
  expect(first).toContain('runs');
  deliver(model, new Story('a').start());
  deliver(model, new Story('s').start({ sites: ['bern'] }));
  expect(await askedAfter(POLL_MS - 1)).toEqual([]);
  expect(await askedAfter(1)).toEqual(paths);
});

test('a lost gateway is asked again, and its last diagnosis is dropped, but a refused token is not sent again', async () => {
  const fault = { kind: 'storage', problem: 'the disk is full' };
  const status = {
    obstacles: [fault],
    runs: [{ run: 'a', obstacles: [fault, { kind: 'client', problem: 'no device' }] }],
  };
  const answers = { me: ADMIN as unknown, status, sites: [{ site: 'bern', state: 'connected' }] };
  const { model, askedAfter } = await begin('#/', answers);
  const counts = (): number[] =>
    [model.faults, model.obstaclesOf('a'), model.obstaclesOf('b'), model.sites].map(({ length }) => length);
  expect(counts()).toEqual([1, 2, 1, 1]);
  answers.me = new Response('', { status: 502 });
  await askedAfter(POLL_MS);
  expect([model.link.state, counts()]).toEqual(['lost', [0, 1, 1, 0]]);
  answers.me = new Response('unknown [token]', { status: 401 });
  expect([await askedAfter(POLL_MS), await askedAfter(2 * POLL_MS)]).toEqual([['me'], []]);
});

test('a run is followed while it is on screen in a visible tab, until its end is read', async () => {
  const { model, askedAfter } = await begin('#/compare/a/b', { me: ADMIN, runs: [lineOf('a'), lineOf('b')] });
  for (const run of 'abc') model.run(run);
  expect(followed(model)).toEqual(['a', 'b']);
  await go('#/runs/b');
  expect(followed(model)).toEqual(['b']);
  await askedAfter(0);
  for (const state of ['hidden', 'visible'] as const) {
    vi.spyOn(document, 'visibilityState', 'get').mockReturnValue(state);
    listeners.get('visibilitychange')!();
    const hasAsked = (await askedAfter(POLL_MS)).length > 0;
    expect([followed(model), hasAsked]).toEqual(state === 'visible' ? [['b'], true] : [[], false]);
  }
  deliver(model, new Story('b').start().finish());
  await askedAfter(POLL_MS);
  expect(followed(model)).toEqual([]);
});

test('a missing run is followed once it is listed, and an ended one is forgotten once it is not', async () => {
  const answers = { me: ADMIN, runs: [] as object[] };
  const { model, askedAfter } = await begin('#/runs/a', answers);
  model.run('a').feed!.isUnknown = true;
  await askedAfter(POLL_MS);
  expect([followed(model), model.opened.has('a')]).toEqual([[], true]);
  answers.runs = [lineOf('a')];
  await askedAfter(POLL_MS);
  await askedAfter(POLL_MS);
  expect(followed(model)).toEqual(['a']);
  deliver(model, new Story('a').start().finish());
  await askedAfter(POLL_MS);
  expect(model.opened.has('a')).toBe(true);
  answers.runs = [];
  await askedAfter(POLL_MS);
  expect(model.opened.has('a')).toBe(false);
});

test('a comparison shows the present, even of a run that was being replayed', async () => {
  const { model } = await begin('#/runs/a', { me: ADMIN, runs: [lineOf('a')] });
  deliver(model, new Story('a').start().label());
  const { playback } = model.run('a');
  model.seek(playback, 1);
  await go('#/runs/a/events');
  expect(playback.position).toBe(1);
  await go('#/compare/a');
  expect(playback.position).toBe(4);
});

test.each([
  { runs: ['web'], me: ADMIN, visited: 'web' },
  { runs: ['web', 'ended'], me: ADMIN, visited: 'web' },
  { runs: ['web', 'plain'], me: ADMIN, visited: null },
  { runs: ['plain', 'web'], me: { ...ADMIN, run: 'web' }, visited: 'web' },
  { runs: ['plain'], me: ADMIN, visited: null },
  { runs: ['web'], me: WATCHER, visited: null },
])('a tab visits the run of its token, or the only open one, if that has places: %#', async ({ runs, me, visited }) => {
  const lines = runs.map((run) =>
    lineOf(run, { has_visitors: run !== 'plain', status: run === 'ended' ? 'failed' : 'running' }),
  );
  expect((await begin('#/', { me, runs: lines })).model.visitedRun).toBe(visited);
});
