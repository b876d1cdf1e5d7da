import { expect, test } from 'vitest';
import { bestEntry, measureName, shareDone, shownMeasures, spreadOf } from '../../src/dashboard/pages/sweep';
import { parseJson } from '../../src/schemas/checks';
import { type SweepRun, SweepState } from '../../src/schemas/generated/results';

const run = (seed: number, state: SweepRun['state'], round: number, final: number | null): SweepRun => ({
  seed,
  state,
  round,
  score: final,
  final,
  best: final,
  loss: final === null ? null : 1 - final,
  late: null,
  users: null,
  recording: '',
  problem: '',
});

const federated = { rounds: 4, is_central: false, baseline: null };
const sweep: SweepState = {
  name: 'paper',
  is_over: false,
  remaining_s: 12.5,
  metric: 'accuracy',
  is_percentage: true,
  measure: 'final',
  dimensions: ['run'],
  entries: [
    { ...federated, name: 'a', labels: ['a'], runs: [run(0, 'done', 4, 0.5), run(1, 'done', 4, 0.7)] },
    { ...federated, name: 'b', labels: ['b'], runs: [run(0, 'done', 4, 0.65), run(1, 'running', 2, null)] },
  ],
};

test('a state is read as it was written', () => {
  expect(parseJson(JSON.stringify(sweep), SweepState, 'sweep')).toEqual(sweep);
});

test('the best entry has the highest mean of its finished seeds', () => {
  expect(bestEntry(sweep)?.name).toBe('b');
  expect(bestEntry({ ...sweep, entries: [{ ...sweep.entries[0]!, runs: [run(0, 'waiting', 0, null)] }] })).toBeNull();
});

test('a central baseline is never the best entry', () => {
  const entries = sweep.entries.map((entry) => ({ ...entry, is_central: entry.name === 'b' }));
  expect(bestEntry({ ...sweep, entries })?.name).toBe('a');
});

test('the chosen measure decides which entry is the best, and has a column', () => {
  const [a, b] = [sweep.entries[0]!, sweep.entries[1]!];
  const personal = { ...a, runs: a.runs.map((each) => ({ ...each, users: 0.9, late: 0.8 })) };
  const entries = [personal, { ...b, runs: b.runs.map((each) => ({ ...each, users: 0.4, late: 0.3 })) }];
  expect(bestEntry({ ...sweep, entries, measure: 'users' })?.name).toBe('a');
  expect(bestEntry({ ...sweep, entries, measure: 'late' })?.name).toBe('a');
  expect(bestEntry({ ...sweep, entries, measure: 'loss' })?.name).toBe('b');
  expect(bestEntry({ ...sweep, measure: 'users' })).toBeNull();
  expect(shownMeasures(sweep)).toEqual(['final', 'best', 'loss']);
  expect(shownMeasures({ ...sweep, entries, measure: 'late' })).toEqual(['users', 'final', 'best', 'loss', 'late']);
  expect(measureName('users', 'accuracy')).toBe("users' accuracy");
});

test('a state of an earlier version ranks by the final score', () => {
  const { measure: _, ...old } = sweep;
  expect(parseJson(JSON.stringify(old), SweepState, 'sweep').measure).toBe('final');
});

test('a running run counts with its rounds', () => {
  expect(shareDone(sweep)).toBe(14 / 16);
});

test('mean and sample standard deviation ignore missing values', () => {
  expect(spreadOf([0.5, null, 0.7])?.mean).toBeCloseTo(0.6);
  expect(spreadOf([0.5, null, 0.7])?.deviation).toBeCloseTo(Math.SQRT2 / 10);
  expect(spreadOf([0.5])).toEqual({ mean: 0.5, deviation: null });
  expect(spreadOf([null])).toBeNull();
});
