import { expect, test } from 'vitest';
import { percent } from '../../src/dashboard/format';
import { shownChange } from '../../src/dashboard/metric';
import { readingsOf } from '../../src/dashboard/run/readings';
import { situationOf } from '../../src/dashboard/run/situation';
import { modelText, userName } from '../../src/dashboard/run_texts';
import { newRoundView } from '../../src/runs/round_view';
import { newRunView, type RunView } from '../../src/runs/run_view';
import { Score } from '../../src/schemas/generated/events';

const START = '2026-01-01T00:00:00Z';
const score = (accuracy: number): Score => Score({ accuracy, loss: 1 }, 'score');

function running(): RunView {
  const rounds = new Map([[1, { ...newRoundView(1), planned_at: START, users: 2, quorum: 2 }]]);
  return { ...newRunView('shop'), status: 'running', started_at: START, last_at: START, rounds_planned: 10, rounds };
}

test('a run waits for a device until one connects, and again after the last one has left', () => {
  const view = running();
  const title = (devices: number | null, seconds = 0): string =>
    situationOf(view, { devices, now: Date.parse(START) + 1_000 * seconds, sites: new Map() }).title;
  expect(title(0)).toBe('Waiting for a device');
  expect(title(1)).toBe('Training in round 1 of 10');
  view.clients.set('tab', { client: 'tab', engine: '', updates: 1, trained_images: 0, train_s: 0, progress: null });
  expect(title(0, 30)).toBe('Training in round 1 of 10');
  expect(title(0, 31)).toBe('Waiting for a device');
  expect(title(null, 31)).toBe('Training in round 1 of 10');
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
    { value: 0.525, label: 'accuracy of the chosen model: round 1' },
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
