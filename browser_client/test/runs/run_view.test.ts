import { describe, expect, test } from 'vitest';
import { modelCurve } from '../../src/runs/curves';
import { about } from '../../src/runs/durations';
import { type TimeLeft, timeLeft } from '../../src/runs/pace';
import { currentRound, foldProgress, newRunView, type RunView } from '../../src/runs/run_view';
import { vectors } from '../vectors';
import { foldStored, runJson, shownOf, type StoredEvent } from './views';

const accuracyByRound = (view: RunView) => new Map(modelCurve(view, 'round', 'accuracy'));

/** The expected time that round and run still take at `now`. All are in seconds. */
interface Left extends TimeLeft {
  readonly now: number;
}

interface Case {
  readonly name: string;
  readonly run: string;
  readonly entries: readonly (StoredEvent | { readonly progress: unknown })[];
  readonly views: readonly { readonly after: number; readonly view: unknown; readonly left?: Left }[];
}

const cases = vectors<Case[]>('run_views');

function take(view: RunView, entry: Case['entries'][number]): void {
  if ('progress' in entry) foldProgress(view, entry.progress);
  else foldStored(view, entry);
}

/** Round to tenths of a second, because JavaScript's times have no microseconds. */
const rounded = ({ round, run }: TimeLeft): unknown => [round, run].map((seconds) => seconds?.toFixed(1));

function folded(name: string): RunView {
  const vector = cases.find((candidate) => candidate.name === name)!;
  const view = newRunView(vector.run);
  for (const entry of vector.entries) take(view, entry);
  return view;
}

describe('the view of a run', () => {
  test.each(cases)('matches the view in Python: $name', ({ run, entries, views }) => {
    const view = newRunView(run);
    const expected = new Map(views.map((each) => [each.after, each]));
    let compared = 0;
    for (let taken = 0; taken <= entries.length; taken += 1) {
      if (taken > 0) take(view, entries[taken - 1]!);
      if (!expected.has(taken)) continue;
      expect(JSON.parse(JSON.stringify(runJson(view))), `after ${taken} entries`).toEqual(
        shownOf(expected.get(taken)!.view),
      );
      const { left } = expected.get(taken)!;
      if (left !== undefined) {
        const { now, ...times } = left;
        expect(rounded(timeLeft(view, 1_000 * now)), `after ${taken} entries`).toEqual(rounded(times));
      }
      compared += 1;
    }
    expect(compared).toBe(expected.size);
  });

  test('has the last planned round and the accuracy of every model', () => {
    const view = folded('a whole run');
    expect(currentRound(view)!.round).toBe(2);
    expect([...accuracyByRound(view)]).toEqual([
      [0, 0.5],
      [1, 0.625],
      [2, 0.75],
    ]);
  });

  test('has the score of a model that was evaluated after the end of the run', () => {
    const { run, entries } = cases.find(({ name }) => name === 'a whole run')!;
    const events = entries.flatMap((entry) => ('event' in entry ? [entry] : []));
    const typeOf = ({ event }: StoredEvent): string => (event as { type: string }).type;
    const last = events.filter((event) => typeOf(event) === 'fedbus.model.evaluated').at(-1)!;
    const view = newRunView(run);
    for (const event of events) if (event !== last) foldStored(view, event);
    const endedAt = view.last_at;
    expect(view.status).toBe('completed');
    expect(accuracyByRound(view).has(2)).toBe(false);
    expect(foldStored(view, { ...last, sequence: 999, time: '2030-01-01T00:00:00Z' })).toBe(true);
    expect([accuracyByRound(view).get(2), view.last_at]).toEqual([0.75, endedAt]);
  });

  test.each([
    [undefined, null],
    [{}, { devices: '' }],
    [{ devices: 'phones, slow=0.2', later: 1 }, { devices: 'phones, slow=0.2' }],
  ])('knows whether the run was simulated: %j', (simulated, expected) => {
    const { run, entries } = cases.find(({ name }) => name === 'a whole run')!;
    const started = entries[0] as StoredEvent & { readonly event: { readonly data: object } };
    const view = newRunView(run);
    foldStored(view, { ...started, event: { ...started.event, data: { ...started.event.data, simulated } } });
    expect([view.status, view.simulated]).toEqual([
      'labelling',
      expected && { ...expected, has_reports: true, has_predictions: true, incomplete_rows: 0 },
    ]);
  });

  test('ignores unknown events, and stays unchanged after a malformed one', () => {
    const view = folded('every event twice');
    const before = JSON.stringify(runJson(view));
    const event = (type: string, data: unknown): StoredEvent => ({ sequence: 999, time: '', event: { type, data } });
    expect(foldStored(view, event('fedbus.coffee.made', { run: view.run }))).toBe(false);
    expect(foldStored(view, event('fedbus.constructor', { run: view.run }))).toBe(false);
    const damaged = expect.objectContaining({ name: 'CheckError' }) as unknown;
    expect(() => foldStored(view, event('fedbus.round.planned', { run: view.run, round: 2 }))).toThrow(damaged);
    expect(() => foldProgress(view, { run: view.run, round: 'one' })).toThrow(damaged);
    expect(JSON.stringify(runJson(view))).toBe(before);
  });
});

test.each([
  [0, 'about 10 s'],
  [34, 'about 40 s'],
  [81, 'about 2 min'],
  [530, 'about 9 min'],
  [3_590, 'about 1 h'],
  [4_300, 'about 1 h 20 min'],
])('%d seconds are %s', (seconds, text) => {
  expect(about(seconds)).toBe(text);
});
