import { expect, test, vi } from 'vitest';
import {
  asSentence,
  byteSize,
  changeText,
  clockTime,
  exactTime,
  percent,
  quantity,
  runTime,
  shortList,
  signedPoints,
  toSignificant,
} from '../../src/dashboard/format';
import { aligned, tickTime } from '../../src/dashboard/parts/charts';
import { lastRoundOfAxis } from '../../src/dashboard/parts/learning_curves';
import { countsOf, gridFor } from '../../src/dashboard/parts/user_grid';
import { currentTask } from '../../src/dashboard/run/client_activity';
import { statusText } from '../../src/dashboard/run/progress_text';
import { learningRateText } from '../../src/dashboard/run_texts';
import { ageOf, userCells } from '../../src/dashboard/user_states';
import { processedLabel } from '../../src/runs/processed_examples';
import { foldProgress, newRunView, type RunClient, type RunView } from '../../src/runs/run_view';
import { differences, flatten, type RunStart, settingsOf } from '../../src/runs/settings_table';
import type { Ref } from '../../src/schemas/generated/protocol';
import { foldStored, type StoredEvent } from '../runs/views';
import { vectors } from '../vectors';

const cases = vectors<{ name: string; run: string; entries: (StoredEvent | { progress: unknown })[] }[]>('run_views');

/** Return the run of a test vector after its first entries. */
function after(name: string, entries: number): RunView {
  const vector = cases.find((candidate) => candidate.name === name)!;
  const view = newRunView(vector.run);
  for (const entry of vector.entries.slice(0, entries))
    'progress' in entry ? foldProgress(view, entry.progress) : foldStored(view, entry);
  return view;
}

test('the updates of an asynchronous run have an age if they are late', () => {
  const view = after('an asynchronous run, 0', Infinity);
  const tasks = [...view.rounds.values()].flatMap((round) => [...round.tasks.values()]);
  expect(new Set(tasks.map(ageOf))).toEqual(new Set(['', '1 model old', '2 models old']));
});

test('percentages are rounded as in the terminal', () => {
  // The results of Python's format().
  expect([0.7825, 0.7875, 0.7835, 0.67849].map((share) => percent(share, 1))).toEqual([
    '78.2%',
    '78.8%',
    '78.3%',
    '67.8%',
  ]);
  expect([percent(1), percent(0.005), percent(0.015), percent(null)]).toEqual(['100%', '0%', '2%', '–']);
});

test('every user has a cell from the start of the run', () => {
  const begun = after('a whole run', 1);
  expect(userCells(begun, null, null).map(({ state }) => state)).toEqual(['waiting', 'waiting', 'waiting']);
  const whole = after('a whole run', Infinity);
  const last = [...whole.rounds.values()].at(-1)!;
  expect(countsOf(userCells(whole, last, null)).reduce((sum, [, count]) => sum + count, 0)).toBe(last.tasks.size);
  expect(statusText(begun, null)).toBe('labelling the examples');
});

test('a client works on a task until its update arrives, and the settings decide how long it trains', () => {
  const view = after('a whole run', Infinity);
  const [round, user] = [[...view.rounds.values()].at(-1)!, 'u'];
  Object.assign(view, { finished_at: null });
  const task = { ...[...round.tasks.values()][0]!, user, client: 'tab-1', state: 'working' as const };
  round.tasks.set(user, task);
  const seen = { images_seen: 100, mismatched_images: 10, trained_images: 70, loss: null };
  const progress = { run: view.run, round: round.round, user, client: 'tab-1', phase: 'train', ...seen };
  const client: RunClient = { ...[...view.clients.values()][0]!, client: 'tab-1', progress };
  view.clients.set('tab-1', client);
  const share = (training: object, kind = {}): number =>
    userCells(view, round, startWith({ training, ...kind })).find((cell) => cell.user === user)!.share;
  expect(share({ epochs: 1, augmentations: 6 })).toBe(1);
  expect(share({ epochs: 2, augmentations: 6 })).toBe(0.5);
  expect(share({ epochs: 7 }, { kind: 'text' })).toBe(0.1);
  expect(currentTask(view, client)).toBe('u: training');
  expect(currentTask(view, { ...client, client: 'tab-2' })).toBe('');
  round.tasks.set(user, { ...task, state: 'submitted' });
  expect(currentTask(view, client)).toBe('');
});

test.each([1, 100, 2_000, 10_000])('%d users fit into a phone and a wide screen', (count) => {
  for (const width of [320, 1_200]) {
    const { columns, side, gap } = gridFor(count, width);
    expect(columns * (side + gap) - gap).toBeLessThanOrEqual(width);
    expect(side).toBeGreaterThanOrEqual(5);
  }
});

test('curves share their x values, and have gaps where they have no point', () => {
  const curve = (points: readonly (readonly [number, number])[]) => ({ name: '', colour: '', points });
  expect(
    aligned(
      [
        curve([
          [0, 1],
          [2, 3],
        ]),
        curve([[1, 5]]),
      ],
      4,
    ),
  ).toEqual([
    [0, 1, 2, 4],
    [1, null, 3, null],
    [null, 5, null, null],
  ]);
  // A value of 0 is no gap, and 10 comes after 9.
  expect(aligned([curve([[10, 0]]), curve([[9, -1]])])).toEqual([
    [9, 10],
    [null, 0],
    [-1, null],
  ]);
});

test('the axis of a run grows by ten rounds at a time, up to all its rounds', () => {
  expect([0, 9, 10, 13, 299, 300].map((done) => lastRoundOfAxis(done, 300))).toEqual([10, 10, 20, 20, 300, 300]);
  expect([lastRoundOfAxis(1, 4), lastRoundOfAxis(0, 0)]).toEqual([4, 1]);
});

test('a learning rate has no exponent', () => {
  expect(learningRateText(0.000001)).toBe('The size of a training step (learning rate) is 0.000001.');
  expect(learningRateText(3.43e-7)).toContain('is almost zero: below 0.000001.');
});

test('settings are compared by their dotted names', () => {
  const [a, b] = [
    { users: 1, training: { rate: 0.1, cos: Array(9).fill(1) } },
    { users: 1, training: { rate: 0.2, cos: Array(9).fill(1) }, kind: 'text' },
  ];
  expect(differences([flatten(a), flatten(b)])).toEqual([
    { name: 'training.rate', values: ['0.1', '0.2'] },
    { name: 'kind', values: ['', 'text'] },
  ]);
});

const object = (digit: string): Ref => ({ size: 1, sha256: digit.repeat(64) });
const startWith = (config: object, partition = 'iid'): RunStart => ({
  config,
  partition,
  dataset: object('a'),
  artifacts: object('b'),
  base_model: object('d'),
});
/** Return the settings without the partition and the digests, which every run has. */
const settingsWith = (config: object): string[] => [...settingsOf(startWith(config)).keys()].slice(0, -4);

test('runs that differ only in partition, artifacts or base model have different settings', () => {
  const runs = [
    startWith({}, 'dirichlet:0.3'),
    { ...startWith({}), artifacts: object('c') },
    { ...startWith({}), base_model: object('e') },
  ];
  expect(differences(runs.map(settingsOf))).toEqual([
    { name: 'partition', values: ['dirichlet:0.3', 'iid', 'iid'] },
    { name: 'artifacts', values: ['b'.repeat(12), 'c'.repeat(12), 'b'.repeat(12)] },
    { name: 'base model', values: ['d'.repeat(12), 'd'.repeat(12), 'e'.repeat(12)] },
  ]);
});

test('simulated runs differ from others, and from each other in their devices', () => {
  const runs = [{}, { simulated: { devices: '' } }, { simulated: { devices: 'phones' } }];
  const settings = runs.map((more) => settingsOf({ ...startWith({}), ...more }));
  expect(differences(settings)).toEqual([
    { name: 'simulated', values: ['', 'yes', 'yes'] },
    { name: 'devices', values: ['', '', 'phones'] },
  ]);
  expect(differences(settings.slice(1))).toEqual([{ name: 'devices', values: ['', 'phones'] }]);
});

test('the number of processed examples mentions epochs and augmented copies only where there are any', () => {
  const labelFor = (training: object, more = {}): string => processedLabel(startWith({ training, ...more }));
  const processed = 'training examples processed';
  expect(labelFor({ epochs: 1, augmentations: 6 })).toBe(`${processed}, incl. augmented copies`);
  expect(labelFor({ epochs: 2, augmentations: 6, select: 'all' })).toBe(`${processed} in 2 epochs`);
  expect(labelFor({ epochs: 1, augmentations: 0 })).toBe(processed);
  expect(labelFor({ epochs: 1, augmentations: 6 }, { kind: 'text' })).toBe(processed);
});

test('settings that the chosen labeller does not use are omitted', () => {
  const namesFor = (provider: string): string[] =>
    settingsWith({ seed: 1, labelling: { provider, model: 'gpt-6-luna', error_rate: 0.1, detail: 'low' } });
  expect(namesFor('truth')).toEqual(['seed', 'labelling.provider', 'labelling.error_rate']);
  expect(namesFor('openai')).toEqual(['seed', 'labelling.provider', 'labelling.model', 'labelling.detail']);
  expect(namesFor('model')).toEqual(['seed', 'labelling.provider', 'labelling.model']);
  expect(namesFor('recorded')).toEqual(['seed', 'labelling.provider']);
});

test('augmentation settings appear only for images', () => {
  const training = { epochs: 1, augmentations: 6, augmentation: { flip: true } };
  expect(settingsWith({ training })).toHaveLength(3);
  expect(settingsWith({ training, kind: 'text' })).toEqual(['training.epochs', 'kind']);
});

test('a run with all labels waits for its first round', () => {
  const labelled = after('every event twice', 4);
  expect([labelled.status, statusText(labelled, null)]).toEqual(['waiting', 'round 1 has not been started']);
});

test('times are local, and have a date if they are not on the first day of the run', () => {
  vi.stubEnv('TZ', 'Asia/Tokyo');
  const start = '2026-12-22T12:00:00.25Z';
  expect(exactTime(start)).toBe('2026-12-22 21:00:00.250');
  vi.unstubAllEnvs();
  const later = new Date(Date.parse(start) + 86_400_000).toISOString();
  expect(runTime(start, start)).toBe(clockTime(start));
  expect(runTime(later, start)).toMatch(/^2[34] Dec, \d\d:00:00$/);
});

test('small numbers keep their digits', () => {
  expect([0.1, 0.00002, 0.0123456, 12].map(toSignificant)).toEqual(['0.1', '0.00002', '0.0123', '12']);
});

test('counts, durations, lists, changes and sizes are formatted', () => {
  expect([quantity(1, 'users'), quantity(2_000, 'users')]).toEqual(['1 user', '2,000 users']);
  expect([0, 0.1 + 0.2, 20, 600, 5_400, 7_200, 86_400].map(tickTime)).toEqual([
    '0 s',
    '0.3 s',
    '20 s',
    '10 min',
    '1 h 30 min',
    '2 h',
    '1 d',
  ]);
  expect([shortList(['a', 'b'], 2), shortList(['a', 'b', 'c'], 2)]).toEqual(['a, b', 'a, b and 1 more']);
  expect([1.26, -0.5, 0.04, -0.04].map(signedPoints)).toEqual(['+1.3', '−0.5', '0.0', '0.0']);
  expect([byteSize(0), byteSize(44)]).toEqual(['0 bytes', '44 bytes']);
  expect(asSentence('the gateway is starting')).toBe('The gateway is starting.');
  expect(asSentence('The gateway does not answer.')).toBe('The gateway does not answer.');
  expect([byteSize(1_500), byteSize(35_368), byteSize(2_500_000)]).toEqual(['1.5 kB', '35 kB', '2.5 MB']);
});

test('a gain is rounded as in the terminal', () => {
  expect([81.25, -81.75].map(signedPoints)).toEqual(['+81.2', '−81.8']);
});

test('a change has percentages, or counts of few examples', () => {
  expect([changeText(0.04, 0.66, null), changeText(0, 1, 2)]).toEqual(['4% → 66%', '0 → 2 of 2']);
});
