import { expect, test } from 'vitest';
import { shareDone } from '../../src/dashboard/pages/sweep';
import { parseJson } from '../../src/schemas/checks';
import { type SweepRun, SweepState } from '../../src/schemas/generated/results';

const run = (seed: number, state: SweepRun['state'], round: number): SweepRun => ({
  seed,
  state,
  round,
  recording: '',
  problem: '',
});

const federated = { rounds: 4, is_central: false, cells: ['60.0 ± 14.1'] };
const sweep: SweepState = {
  name: 'paper',
  is_over: false,
  remaining_s: 12.5,
  headings: ['final accuracy (%)'],
  notes: [],
  best: '',
  dimensions: ['run'],
  entries: [
    { ...federated, name: 'a', labels: ['a'], runs: [run(0, 'done', 4), run(1, 'done', 4)] },
    { ...federated, name: 'b', labels: ['b'], runs: [run(0, 'done', 4), run(1, 'running', 2)] },
  ],
};

test('a state is read as it was written', () => {
  expect(parseJson(JSON.stringify(sweep), SweepState, 'sweep')).toEqual(sweep);
});

test('a running run counts with its rounds', () => {
  expect(shareDone(sweep)).toBe(14 / 16);
});
