/** The scores of a run's models, its best round, and its result. Mirrors agents/core/views/best.py. */
import type { Halves, Score } from '../schemas/generated/events';
import { merit } from './criterion';
import type { RunView } from './run_view';

/** An evaluated model. Round 0 is the base model. */
export interface ScoredRound {
  readonly round: number;
  /** The score on all held-out examples. */
  readonly score: Score;
  readonly halves: Halves | null;
}

/** Return the evaluated models in the order of their rounds. */
export function scoredRounds(view: RunView): ScoredRound[] {
  return [{ round: 0, score: view.base, halves: view.base_halves }, ...view.rounds.values()]
    .flatMap(({ round, score, halves }) => (score === null ? [] : [{ round, score, halves }]))
    .sort((a, b) => a.round - b.round);
}

/** Return those up to the shared model, which the operator of a run with visitors can set back. */
export const keptRounds = (view: RunView): ScoredRound[] =>
  scoredRounds(view).filter(({ round }) => round <= (view.visitors?.shared_round ?? round));

/** Return true if the models of two rounds were measured on the examples of the same users. */
export const areComparable = ({ pooled }: RunView, a: number, b: number): boolean =>
  pooled.get(a)?.join() === pooled.get(b)?.join();

/**
 * Return the round with the best value of `best_by` on the selection half, then the lowest loss and number. If a round
 * has no halves, all examples decide, and the result has none either. Returns null before the first evaluation.
 * Only rounds that are comparable with the newest one compete. Own code may lack the value: then none is best.
 * A round of a fit only leads to the next one, so the newest is the best.
 */
export function bestRound(view: RunView): ScoredRound | null {
  if (view.has.fit) return scoredRounds(view).at(-1) ?? null;
  const scored = scoredRounds(view)
    .filter(({ round }, _, all) => areComparable(view, round, all.at(-1)!.round))
    .filter(({ score }) => view.has.held_out || merit(score, view.best_by) > -Infinity);
  const rounds = scored.every(({ halves }) => halves !== null)
    ? scored
    : scored.map((each) => ({ ...each, halves: null }));
  const selection = ({ halves, score }: ScoredRound): Score => halves?.selection ?? score;
  const order = (a: Score, b: Score): number =>
    merit(b, view.best_by) - merit(a, view.best_by) || merit(b, 'loss') - merit(a, 'loss');
  return rounds.sort((a, b) => order(selection(a), selection(b)))[0] ?? null;
}

/** Return true if the model's result is its score on the report half, because the other half decides on stopping. */
export const isIndependent = (view: RunView, { halves }: ScoredRound): boolean => view.has_stop_rule && halves !== null;

/** Return the score that counts as a model's result. */
export const resultOf = (view: RunView, scored: ScoredRound): Score =>
  isIndependent(view, scored) ? scored.halves!.report : scored.score;

/** Return true if another round has a better score on all held-out examples than the one that a half has selected. */
export function isOutdone(view: RunView, best: ScoredRound): boolean {
  const rivals = scoredRounds(view).filter(({ round }) => areComparable(view, round, best.round));
  return rivals.some(({ score }) => merit(score, view.best_by) > merit(best.score, view.best_by));
}
