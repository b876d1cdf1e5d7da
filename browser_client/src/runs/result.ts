/** Decides which model is the result of a run, in all views. Mirrors agents/core/views/result.py. */
import type { Score } from '../schemas/generated/events';
import {
  areComparable,
  bestRound,
  isIndependent,
  keptRounds,
  reportedScore,
  type ScoredRound,
  scoredRounds,
} from './best';
import { hasBestRound, onlyGuesses } from './contents';
import { needsClasses } from './criterion';
import type { RunView } from './run_view';

/** Return false if the rounds do not compete, or if the only rival of a single round can only guess. */
export const hasChoice = (view: RunView): boolean =>
  hasBestRound(view.has) && scoredRounds(view).filter(({ round }) => !onlyGuesses(view.has, round)).length > 1;

/** Return the best trained model of a run that has ended, if its rounds compete. */
export function chosenModel(view: RunView): ScoredRound | null {
  if (view.finished_at === null || !hasBestRound(view.has)) return null;
  return bestRound({ ...view, base: null });
}

/** Return the model that a run's page is about: the chosen one, that of visitors' pages, or else the newest. */
export const shownModel = (view: RunView): ScoredRound | undefined =>
  chosenModel(view) ??
  keptRounds(view)
    .filter(({ round }) => !onlyGuesses(view.has, round))
    .at(-1);

/** Return the base model's score on the examples behind a model's result, or null if a comparison would mislead. */
export function baseScoreOf(view: RunView, model: ScoredRound): Score | null {
  // A gain over an untrained head, or over the starting point of a solver, would only flatter.
  const hasRival = model.round > 0 && view.has.interim_models && !view.has.untrained_base;
  const base = scoredRounds(view).find(({ round }) => round === 0);
  if (!hasRival || base === undefined || !areComparable(view, 0, model.round)) return null;
  return isIndependent(view, model) ? reportedScore(base) : base.score;
}

/** Return the round of the run's result, which people download and try. Without scores, that is the newest model. */
export function resultRound(view: RunView): number {
  if (view.visitors) return view.visitors.shared_round;
  const scored = shownModel(view)?.round ?? 0;
  return scored > 0 ? scored : newestRound(view);
}

/** Return the round of the newest model. It can exceed `roundsDone`, because a failed round has none. */
export const newestRound = ({ rounds }: RunView): number =>
  [...rounds.values()].reduce((newest, { round, model }) => (model === null ? newest : Math.max(newest, round)), 0);

/** Count the held-out examples behind a round's score. A measure by class gets 0: events lack the classes' sizes. */
export function heldOutCount(view: RunView, round: number, criterion = 'accuracy'): number {
  return needsClasses(criterion) ? 0 : (view.rounds.get(round)?.evaluation?.images ?? 0);
}

/** Return how many of these held-out examples are behind a model's result, which can rest on the report half. */
export const countInResult = (view: RunView, model: ScoredRound, examples: number): number =>
  isIndependent(view, model) ? Math.ceil(examples / 2) : examples;
