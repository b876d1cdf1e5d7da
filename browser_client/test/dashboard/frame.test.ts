// @vitest-environment happy-dom
/** The frame around every view, and the views of several runs: their list, a comparison and a sweep. */
import { readFileSync } from 'node:fs';
import { describe, expect, test, vi } from 'vitest';
import type { Model } from '../../src/dashboard/model';
import { ServedSweep } from '../../src/dashboard/served_sweep';
import { SweepState } from '../../src/schemas/generated/results';
import { all, click, enter, fire, one, textOf, texts, useDom } from '../dom';
import { MATRICES, START, Story, trained } from './story';
import {
  ADMIN,
  attributes,
  has,
  lengths,
  lineOf,
  lines,
  links,
  numbers,
  pause,
  redraw,
  table,
  visit,
  WATCHER,
} from './visit';

useDom();

const RECORDING = readFileSync('../tests/replay/outputs/two-classes.jsonl.gz');
/** Unpacking a recording takes real time, which is long on a busy machine. */
const waitFor = (check: () => void): Promise<void> => vi.waitFor(check, { interval: 5, timeout: 4_000 });
const withTab = (model: Model): void =>
  void Object.assign(model, { tab: { participation: null, loadConsent: async () => () => null } });

describe('the frame', () => {
  test.each([
    { who: 'an administrator', me: ADMIN, views: ['Runs', 'Compare', 'Take part'] },
    { who: 'a watcher', me: WATCHER, views: ['Runs', 'Compare'] },
    { who: 'a viewer', me: { ...WATCHER, only: 'pooled results' }, views: ['Runs'] },
    {
      who: 'an invited phone',
      me: { role: 'train', steers: false, only: 'training', rights: ['tasks'] },
      views: ['Take part'],
    },
  ])('links to the views for $who', async ({ me, views }) => {
    await visit('#/', [], { me }, withTab);
    expect(texts('header nav a')).toEqual(views);
    expect(has('#start')).toBe(views[0] === 'Take part');
    expect(links('main').includes('#/new')).toBe(me === ADMIN);
    await visit('#/train', [], { me }, withTab);
    expect(has('#start')).toBe(views.includes('Take part'));
  });

  test.each([
    { status: 401, body: 'unknown [token]', chip: 'refused', banners: ['#refused-token'] },
    { status: 502, body: '', chip: 'lost', banners: ['#lost'] },
    { status: 200, body: JSON.stringify(ADMIN), chip: 'open', banners: [] },
  ])('shows the state of the connection: $chip', async ({ status, body, chip, banners }) => {
    await visit('#/', [], { me: new Response(body, { status }) });
    expect([attributes('header.top .chip', 'data-kind'), ['#refused-token', '#lost'].filter(has)]).toEqual([
      [chip],
      banners,
    ]);
  });

  test('opens a dropped recording under a name that no run of the gateway has, and names a file that is none', async () => {
    const page = await visit('#/', []);
    const drop = (file: File) => fire(window, Object.assign(new Event('drop'), { dataTransfer: { files: [file] } }));
    vi.useRealTimers();
    await drop(new File(['a,b\n'], 'table.csv'));
    await waitFor(() => expect(texts('[role=alert]')).toEqual([expect.stringMatching(/^table.csv: /)]));
    await drop(new File([RECORDING], 'run.jsonl.gz'));
    await waitFor(() => expect(location.hash).toBe('#/runs/two-classes.file'));
    await waitFor(() => expect(page.model.run('two-classes.file').playback.isRead).toBe(true));
    await redraw(page);
    expect([has('[role=alert]'), lines('.plain li')]).toEqual([false, ['two-classes simulated']]);
  });
});

describe('the list of runs', () => {
  const ago = (seconds: number): string => new Date(START + 2_000 - 1_000 * seconds).toISOString();
  const result = { round: 3, accuracy: 0.81, base_accuracy: 0.42, change: 'gain' };

  test('has the newest first, each with its progress, result and age', async () => {
    const runs = [
      lineOf('early', {
        status: 'completed',
        models: 4,
        result,
        started_at: ago(2 * 86_400 + 5),
        classes: ['a', 'b'],
        class_count: 5,
      }),
      lineOf('rare', { result: { ...result, further: 'recall:fraud', further_value: 0.25 }, started_at: ago(3_600) }),
      lineOf('fit', {
        is_fit: true,
        is_at_sites: true,
        kind: 'regression',
        result: { ...result, change: 'unclear' },
        started_at: ago(3_599),
      }),
      lineOf('web', { status: 'completed', has_visitors: true, is_protected: true, models: 3, started_at: ago(60) }),
      lineOf('plan', { status: 'completed', is_fit: true, is_at_sites: true, kind: 'study', started_at: ago(59) }),
    ];
    await visit('#/', [], { runs });
    expect(table('.runs')).toEqual([
      ' | Run | Status | Rounds | Result | Learns from | Started',
      ' | plan an analysis plan | completed | 2 | Report | 3 sites | just now',
      ' | web secure aggregation | completed | 3 / 5 | – | 3 visitors a round | 1 minute ago',
      ' | fit predicts a number | running | 2 | R² 0.810 no clear change | 3 sites | 59 minutes ago',
      ' | rare | running | 2 / 5 | recall of fraud 25.0% round 3 accuracy 81.0% | 3 users | 1 hour ago',
      ' | early a, b and 3 more | completed | 4, stopped early | 81.0% round 3 from 42.0% | 3 users | 2 days ago',
    ]);
    expect(lengths('.runs .fill', 'width')).toEqual([60, 40, 100]);
    expect(attributes('.runs input[disabled]', 'aria-label')).toEqual(['Compare plan']);
  });

  test('says what an open run waits for', async () => {
    const kinds = ['client', 'helper', 'storage', 'site', 'client'];
    const runs = kinds.map((_, index) => lineOf(`run-${index}`, index === 4 ? { status: 'failed' } : {}));
    const diagnosed = kinds.map((kind, index) => ({ run: `run-${index}`, obstacles: [{ kind, problem: kind }] }));
    await visit('#/', [], { runs, status: { obstacles: [], runs: diagnosed } });
    expect(texts('.runs .chip').reverse()).toEqual([
      'waiting for a device',
      'waiting for a helper',
      'held up',
      'running',
      'failed',
    ]);
  });

  test('compares up to six ticked runs', async () => {
    await visit('#/', [], { runs: [...'abcdefg'].map((run) => lineOf(run)) });
    const tick = (run: string) => click(one(`[aria-label="Compare ${run}"]`));
    for (const run of 'cabdeg') await tick(run);
    expect([links('.actions')[0], attributes('input[disabled]', 'aria-label')]).toEqual([
      '#/compare/c/a/b/d/e/g',
      ['Compare f'],
    ]);
    await tick('a');
    expect([links('.actions')[0], has('input[disabled]')]).toEqual(['#/compare/c/b/d/e/g', false]);
  });

  test('has the invited sites, with what they have yet to decide', async () => {
    const sites = [
      { site: 'bern', state: 'connected', undecided: 2, declined: 3 },
      { site: 'graz', state: 'revoked', expired: true },
      { site: 'oslo', state: 'connected' },
    ];
    await visit('#/', [], { sites });
    expect(texts('#invited .chip, #invited .soft')).toEqual([
      '2 connected, 1 revoked',
      'connected',
      'expired',
      'connected',
    ]);
    expect([numbers('#invited li'), all('#invited small').length, has('#devices')]).toEqual([[2, 3], 2, false]);
  });

  test('invites devices before the first run', async () => {
    const invitations = { url: 'https://gateway.test/#token=t', hours: 12, clients: 50 };
    const { posted } = await visit('#/', [], { clients: [{ client: 'tab', engine: 'wasm', leases: 0 }], invitations });
    expect([lines('#devices li'), posted]).toEqual([['tab wasm'], []]);
    await click('Show a QR code');
    await pause();
    expect([links('#devices'), numbers('#devices .lead'), has('.qr')]).toEqual([[invitations.url], [50, 12], true]);
  });
});

describe('a comparison', () => {
  const [base, first, second] = MATRICES;
  const pair = (): Story[] => [
    trained(3, { training: { epochs: 2 } }, 'a'),
    new Story('b')
      .start({ rounds: 2, training: { epochs: 4, encoding: 'float16' } })
      .label()
      .rounds(2, [base!, first!, base!])
      .finish(),
  ];

  test('has a column and a curve for each run', async () => {
    await visit('#/compare/a/b', pair());
    expect(table('#results table')).toEqual([
      'Result | a | b',
      'Status | running | completed',
      'Model | round 3 | round 1',
      'Accuracy | 70.9% | 67.8%',
      'Percentage points vs. base model | +13.1 | +10.0',
      'Best accuracy | 75.6%, round 2 | 67.8%, round 1',
      'Rounds completed | 3 / 5 | 2 / 2',
      'Users | 3 | 3',
      'Uploaded | 36 kB | 12 kB',
      'Downloaded | 36 kB | 24 kB',
      'Median round duration | 17 s | 14 s',
      'Total duration | 1 min 13 s | 46 s',
    ]);
    expect(table('#differences tbody')).toEqual(['Rounds | 5 | 2', 'Epochs | 2 | 4', 'Encoding | – | float16']);
    expect(table('#by-class tbody')).toEqual([
      'cat | 80% +30 | 70% +20',
      'dog | 85% +25 | 80% +20',
      'fox | 46% −14 | 50% −10',
    ]);
    expect([1, 2, 3].map((chart) => table(`.chart:nth-child(${chart}) .unseen tbody`))).toEqual([
      ['0 | 57.8% | 57.8%', '1 | 67.8% | 67.8%', '2 | 75.6% | 57.8%', '3 | 70.9% | '],
      ['0 | 1.500 | 1.500', '1 | 1.250 | 1.250', '2 | 1.000 | 1.000', '3 | 0.750 | '],
      ['1 | 11 s | 11 s', '2 | 17 s | 17 s', '3 | 23 s | '],
    ]);
    expect(has('.banner')).toBe(false);
  });

  test('has the chosen measure of each class, and the budget of a protected run', async () => {
    const masked = new Story('b').start({ protection: {} }).label().rounds(1);
    await visit('#/compare/a/b', [trained(0, { best_by: 'f1' }, 'a').train(1).evaluate(1, [base!, second!]), masked]);
    expect(table('#results tbody').filter((row) => row.startsWith('Privacy'))).toEqual([
      'Privacy | no secure aggregation | secure aggregation (the operator can unmask)',
    ]);
    await enter(one('[aria-label=Metric]'), 'f1');
    expect(table('#by-class tbody')).toEqual([
      'cat | 75% +30 | 64% +19',
      'dog | 86% +23 | 75% +12',
      'fox | 55% −5 | 59% −1',
    ]);
  });

  test('adds and removes runs, and leaves out one that is missing', async () => {
    await visit('#/compare/gone/b', pair(), null);
    expect([texts('#missing')[0], texts('#results thead th')]).toEqual([
      expect.stringMatching(/: gone\.$/),
      ['Result', 'b'],
    ]);
    expect(links('.compared')).toEqual(['#/runs/gone', '#/compare/b', '#/runs/b', '#/compare/gone']);
    expect(texts('.compared option').slice(1)).toEqual(['a']);
    await enter(one('.compared select'), 'a');
    expect(location.hash).toBe('#/compare/gone/b/a');
  });

  test.each([
    { shown: '', suggested: '#/compare/b/c' },
    { shown: 'c', suggested: '#/compare/c/b' },
  ])('suggests the latest runs with a model: $suggested', async ({ shown, suggested }) => {
    const runs = [lineOf('a'), lineOf('b'), lineOf('c'), lineOf('d', { models: 0 }), lineOf('e', { kind: 'study' })];
    await visit(`#/compare/${shown}`, new Story('c').start(), { runs });
    expect(attributes('main a.button', 'href')).toEqual([suggested]);
  });

  test('warns if the runs were scored on different examples', async () => {
    const doubled = [base!, second!].map((matrix) => matrix.map((row) => row.map((count) => 2 * count)));
    await visit('#/compare/a/b', [trained(1, {}, 'a'), new Story('b').start().label().rounds(1, doubled)]);
    expect(numbers('.banner')).toEqual([450, 900]);
  });
});

describe('a sweep', () => {
  const runs = [
    { seed: 4, state: 'done', recording: 'runs/two-classes.jsonl.gz' },
    { seed: 5, state: 'running', round: 3 },
  ];
  const failed = [4, 5].map((seed) => ({ seed, state: 'failed', problem: 'no memory' }));
  const state = {
    ...{ name: 'rates', is_over: false, remaining_s: 40, dimensions: ['rate'], headings: ['accuracy'], best: 'slow' },
    entries: [
      { name: 'slow', labels: ['0.1'], rounds: 10, runs, cells: ['71 ± 2'] },
      { name: 'fast', labels: ['0.9'], rounds: 4, runs: [...failed, { seed: 6, state: 'waiting' }], cells: ['–'] },
    ],
  };
  const open = (hasEnded: boolean) =>
    visit('#/sweep', [], null, (model) => {
      model.sweep = Object.assign(new ServedSweep(model.changed), { state: SweepState(state, 'sweep'), hasEnded });
    });

  test('counts its runs and their rounds, and opens a finished run', async () => {
    await open(false);
    expect(table('#results table')).toEqual([
      'Rate | Accuracy | Seeds',
      '0.1 | 71 ± 2 | 4 5: round 3 of 10',
      '0.9 | – | 4: failed 5: failed 6: waiting',
    ]);
    expect([numbers('#progress [role=status]'), texts('#failures li')]).toEqual([
      [1, 5, 2, 40],
      ['2 runs failed: no memory'],
    ]);
    // 10 + 3 + 4 + 4 of 32 rounds.
    expect(lengths('#progress .fill', 'width')).toEqual([65.6]);
    vi.useRealTimers();
    vi.stubGlobal('fetch', async (path: string) => new Response(path === runs[0]!.recording ? RECORDING : null));
    await click(one('#results button'));
    await waitFor(() => expect(location.hash).toBe('#/runs/two-classes'));
  });

  test('promises nothing after its end', async () => {
    await open(true);
    expect(texts('#results .chip')).toEqual(['5: not finished', '4: failed', '5: failed', '6: not finished']);
    expect([numbers('#progress [role=status]'), textOf(one('#ended code'))]).toEqual([
      [1, 5, 2],
      expect.stringContaining(runs[0]!.recording!),
    ]);
  });

  test.each([
    { answers: ['lost', 'waits', 'lost', 'ends'], isOver: true },
    { answers: ['waits', 'lost', 'lost'], isOver: false },
  ])('ends with its last state, or with two failures in a row: $answers', async ({ answers, isOver }) => {
    vi.useFakeTimers({ toFake: ['setTimeout'] });
    const left = [...answers];
    vi.stubGlobal('fetch', async (path: string) => {
      if (path === 'sweep.json') return Response.json(state);
      const answer = left.shift();
      if (answer === 'lost') throw new TypeError('offline');
      return answer === 'waits' ? new Response(null, { status: 204 }) : Response.json({ ...state, is_over: true });
    });
    const sweep = new ServedSweep(() => undefined);
    sweep.begin();
    await vi.advanceTimersByTimeAsync(3_000);
    expect([sweep.hasEnded, sweep.state?.is_over, left]).toEqual([true, isOver, []]);
  });
});
