import { expect, test } from 'vitest';
import { bestText } from '../../src/dashboard/compare/results';
import { NO_GATEWAY } from '../../src/dashboard/obstacles';
import { speedText } from '../../src/dashboard/run/clients';
import { readingsOf } from '../../src/dashboard/run/readings';
import { type Situation, situationOf } from '../../src/dashboard/run/situation';
import { wantedDetails } from '../../src/dashboard/run_objects';
import { modelText, userName } from '../../src/dashboard/run_texts';
import { bestRound } from '../../src/runs/best';
import { traitsOf } from '../../src/runs/contents';
import { parseDetails } from '../../src/runs/details';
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

test('a completed run is poor if its base model is the best', () => {
  const ended = (accuracy: number): Situation => {
    const view: RunView = { ...running(), status: 'completed', finished_at: START, base: score(0.7) };
    view.rounds.set(1, { ...newRoundView(1), score: score(accuracy) });
    return situationOf(view, { devices: 0, now: Date.parse(START), sites: new Map(), obstacles: [] });
  };
  expect(ended(0.8).tone).toBe('done');
  expect(ended(0.6)).toMatchObject({ tone: 'poor', title: expect.stringContaining('no round is better') });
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
    { value: 0.4, label: 'accuracy of the chosen model: round 1, on the test split' },
  ]);
  expect(readingsOf({ ...view, finished_at: '2026-01-01T00:00:00Z' }, null, 'class names alone')).toMatchObject([
    { value: 0.4, label: 'accuracy on the test split' },
  ]);
});

test('the constant guess and the rare classes of a chosen round rest on the test split', () => {
  const halves = { selection: score(0.9), report: score(0.98) };
  const view = { ...running(), base: score(0.3), finished_at: START };
  for (const round of [1, 2]) view.rounds.set(round, { ...newRoundView(round), score: score(0.94), halves });
  const counts = (...confusion: number[][]) => {
    const both = { per_class: [1, 0.5], confusion };
    return { base: both, updated: both };
  };
  const earlier = { classes: ['fine', 'fraud'], ...counts([92, 0], [6, 2]) };
  const readings = (details: object) => readingsOf(view, parseDetails(JSON.stringify(details)), 'the base model');

  const [recall, , accuracy] = readings({ ...earlier, report_counts: counts([48, 0], [1, 1]) });
  expect(recall).toMatchObject({ value: 0.5, label: 'recall of fraud on 2 images of the test split' });
  expect(accuracy).toMatchObject({ value: 0.98, alternatives: [{ name: 'always “fine”', value: 0.96 }, {}] });
  expect(
    readings(earlier)
      .at(-1)!
      .alternatives.map(({ name }) => name),
  ).toEqual(['the base model']);
});

test('auto passes over a model that only guesses, and one that only ranks', () => {
  const view = running();
  const scores = [
    { loss: 0.186, auc: 0.65 },
    { loss: 0.4, auc: 0.86 },
    { loss: 0.196, auc: 0.85 },
  ];
  scores.forEach((each, at) =>
    view.rounds.set(at + 1, { ...newRoundView(at + 1), score: { ...score(0.95), ...each } }),
  );
  expect([false, true].map((is_auto) => bestRound({ ...view, is_auto })?.round)).toEqual([1, 3]);
});

test('Compare has the value of an earlier best model that its page has', () => {
  const view = { ...running(), base: score(0.3), base_halves: { selection: score(0.3), report: score(0.3) } };
  for (const [round, selection] of [0.9, 0.5].entries()) {
    const halves = { selection: score(selection), report: score(0.6) };
    view.rounds.set(round + 1, { ...newRoundView(round + 1), score: score((selection + 0.6) / 2), halves });
  }
  expect(readingsOf(view, null, 'the base model').at(-1)).toMatchObject({ value: 0.6, model: 'round 1' });
  expect(bestText(view, false)).toBe('60.0%, round 1');
});

test('a regression shows the negative R² of its base model', () => {
  const r2 = (fields: object): Score => Score({ loss: 1, mean_absolute_error: 1, ...fields }, 'score');
  const has = { ...running().has, ...traitsOf('regression') };
  const view = { ...running(), kind: 'regression', has, base: r2({ accuracy: 0, negative_r2: -0.067 }) };
  view.rounds.set(1, { ...newRoundView(1), score: r2({ accuracy: 0.967 }) });
  expect(readingsOf(view, null, 'the base model')[0]!.alternatives).toEqual([
    { name: 'always the mean', value: 0 },
    { name: 'the base model', value: -0.067 },
  ]);
});

test('an ended run is judged only by the details of its result', () => {
  const view = { ...running(), base: score(0.3) };
  view.rounds.set(1, { ...newRoundView(1), score: score(0.9) });
  expect(wantedDetails(view, null)).toEqual({ round: 1, keepsPrevious: true });
  expect(wantedDetails({ ...view, finished_at: START }, null)).toEqual({ round: 1, keepsPrevious: false });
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
