import { expect, test } from 'vitest';
import { modelCurve } from '../../src/runs/curves';
import { shownModel } from '../../src/runs/result';
import { newRoundView, type RoundView } from '../../src/runs/round_view';
import { newRunView, type RunView } from '../../src/runs/run_view';
import { parseJson } from '../../src/schemas/checks';
import { Score } from '../../src/schemas/generated/events';

const at = (seconds: number): string => new Date(Date.UTC(2026, 0, 1) + 1_000 * seconds).toISOString();

/** Return a run whose first round starts after 100 s, with a model of this accuracy at each of these seconds. */
function runOf(...models: readonly (readonly [number, number | null])[]): RunView {
  const view = newRunView('run');
  Object.assign(view, { started_at: at(0), base: { accuracy: 0.5, loss: 2 } });
  for (const [index, [second, accuracy]] of models.entries()) {
    const score = accuracy === null ? null : parseJson(JSON.stringify({ accuracy, loss: 1 }), Score, 'score');
    const times: Partial<RoundView> = { started_at: at(100 + index), published_at: at(second), score };
    view.rounds.set(index + 1, Object.assign(newRoundView(index + 1), times));
  }
  return view;
}

test('curves begin with the base model and leave out models without a score', () => {
  const view = runOf([130, 0.6], [150, null], [7_300, 0.7]);
  const accuracy = (axis: 'round' | 'time') => modelCurve(view, axis, 'accuracy');
  expect(accuracy('round')).toEqual([
    [0, 0.5],
    [1, 0.6],
    [3, 0.7],
  ]);
  expect(accuracy('time')).toEqual([
    [0, 0.5],
    [30, 0.6],
    [7_200, 0.7],
  ]);
  expect(modelCurve(newRunView('run'), 'time', 'loss')).toEqual([]);
});

test('a head that can only guess has no point, and is no result', () => {
  const withNewHead = (view: RunView): RunView => ({ ...view, has: { ...view.has, untrained_base: true } });
  expect(modelCurve(withNewHead(runOf([130, 0.6])), 'round', 'accuracy')).toEqual([[1, 0.6]]);
  expect(shownModel(runOf())?.round).toBe(0);
  expect(shownModel(withNewHead(runOf()))).toBeUndefined();
});
