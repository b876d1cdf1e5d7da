import { expect, test } from 'vitest';
import { percent } from '../../src/dashboard/format';
import { shownChange } from '../../src/dashboard/metric';
import { NO_GATEWAY } from '../../src/dashboard/obstacles';
import { speedText } from '../../src/dashboard/run/clients';
import { readingsOf } from '../../src/dashboard/run/readings';
import { type Situation, situationOf } from '../../src/dashboard/run/situation';
import { modelText, userName } from '../../src/dashboard/run_texts';
import { newRoundView } from '../../src/runs/round_view';
import { newRunView, type RunView } from '../../src/runs/run_view';
import { Score } from '../../src/schemas/generated/events';
import type { Obstacle } from '../../src/schemas/generated/gateway';

const START = '2026-01-01T00:00:00Z';
const score = (accuracy: number): Score => Score({ accuracy, loss: 1 }, 'score');

function running(): RunView {
  const rounds = new Map([[1, { ...newRoundView(1), planned_at: START, users: 2, quorum: 2 }]]);
  return { ...newRunView('shop'), status: 'running', started_at: START, last_at: START, rounds_planned: 10, rounds };
}

const situation = (devices: number | null, ...obstacles: Obstacle[]): Situation =>
  situationOf(running(), { devices, now: Date.parse(START), sites: new Map(), obstacles });

test('a run waits for a device until one connects, and whenever the gateway says so', () => {
  expect(situation(0).title).toBe('Waiting for a device');
  expect(situation(1).title).toBe('Training in round 1 of 10');
  expect(situation(1, { ...NO_GATEWAY, kind: 'client' })).toMatchObject({ tone: 'waiting', step: 'add-device' });
});

test('a fault takes the place of the outlook', () => {
  expect(situation(1, NO_GATEWAY)).toMatchObject({ tone: 'failed', title: 'The gateway does not answer', text: '' });
});

test('a round that only a half prefers is called chosen, and the newest model leads', () => {
  const scored = (selection: number, report: number) => ({
    score: score((selection + report) / 2),
    halves: { selection: score(selection), report: score(report) },
  });
  const view = { ...running(), base: score(0.3), base_halves: scored(0.3, 0.3).halves };
  view.rounds.set(1, { ...newRoundView(1), ...scored(0.65, 0.4) });
  view.rounds.set(2, { ...newRoundView(2), ...scored(0.6, 0.6) });
  expect(readingsOf(view, null, 'class names alone')).toMatchObject([
    { value: 0.6, alternatives: [{ name: 'class names alone', value: 0.3 }] },
    { value: 0.4, label: 'accuracy of the chosen model: round 1' },
  ]);
  expect(readingsOf({ ...view, finished_at: '2026-01-01T00:00:00Z' }, null, 'class names alone')).toMatchObject([
    { value: 0.4, label: 'accuracy on the test split' },
  ]);
});

test('a change is the difference of the two figures beside it', () => {
  expect(shownChange({ text: percent }, 0.044, 0.636)).toBeCloseTo(0.6);
});

test('models and updates of visitors have plain names', () => {
  expect(modelText('fashion-vit lora:8')).toBe('fashion-vit, with small adapters trained');
  expect(modelText('suggested full')).toBe('A new model for this data, with all layers trained');
  expect(['place-1-r16', 'bern'].map(userName)).toEqual(['Update 1', 'bern']);
});

test('the speed of a device includes the time in which it computed the frozen layers', () => {
  const client = { client: 'tab', engine: '', updates: 6, trained_examples: 116, progress: null };
  expect(speedText({ ...client, predict_s: 75, train_s: 0.034 })).toBe('1.5');
  expect(speedText({ ...client, predict_s: 2, train_s: 0 })).toBe('58');
});
