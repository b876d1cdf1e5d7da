/**
 * Decides which of a run's evaluated models is the best, and which score counts as its result.
 *
 * Small and old runs have no halves. Mirrors agents/core/views/best.py.
 */
import type { Halves, Score } from '../schemas/generated/events';
import { hasBestRound } from './contents';
import { autoMerit, merit } from './criterion';
import type { RunView } from './run_view';

/** An evaluated model. */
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

/**
 * Return the evaluated models without those that were discarded. Only a run that learns from a website's `visitors`
 * discards any. The website uses the model of `shared_round`, and later models were withheld from it or undone.
 */
export const keptRounds = (view: RunView): ScoredRound[] =>
  scoredRounds(view).filter(({ round }) => round <= (view.visitors?.shared_round ?? round));

/**
 * Return true if the models of two rounds were measured on the same examples. A site can miss a round. `pooled`
 * therefore lists the sites whose scores make up each round's score. It is empty if the server evaluates, and then all
 * rounds are comparable.
 */
export const areComparable = ({ pooled }: RunView, a: number, b: number): boolean =>
  pooled.get(a)?.join() === pooled.get(b)?.join();

/**
 * Return the round with the best value of `best_by` on the selection half. Ties go to the lower loss, and then to the
 * earlier round. Only rounds that are comparable with the newest one compete. Return null if there is no candidate.
 */
export function bestRound(view: RunView): ScoredRound | null {
  const scored = scoredRounds(view);
  const newest = scored.at(-1);
  if (newest === undefined) return null;
  // Only the last round of a fit is a result.
  if (!view.has.interim_models) return newest;

  // Without held-out examples on the server, scores can come from the users' own code, which need not report the
  // criterion. Such rounds do not compete.
  let candidates = scored
    .filter(({ round }) => areComparable(view, round, newest.round))
    .filter(({ score }) => view.has.held_out || merit(score, view.best_by) > -Infinity);
  // All candidates must be judged on the same examples. If one lacks halves, the whole scores decide for all of them.
  if (candidates.some(({ halves }) => halves === null)) {
    candidates = candidates.map((candidate) => ({ ...candidate, halves: null }));
  }
  const selection = ({ halves, score }: ScoredRound): Score => halves?.selection ?? score;
  const deciding = (score: Score): number => (view.is_auto ? autoMerit(score) : merit(score, view.best_by));
  const bestFirst = (a: Score, b: Score): number => deciding(b) - deciding(a) || merit(b, 'loss') - merit(a, 'loss');
  candidates.sort((a, b) => bestFirst(selection(a), selection(b)));
  return candidates[0] ?? null;
}

/**
 * Return true if a model's result must come from the report half alone. The selection half has then decided when to end
 * or which round is the result, so a score that includes it would be too optimistic.
 */
export function isIndependent(view: RunView, { halves }: ScoredRound): boolean {
  if (halves === null) return false;
  if (view.has_stop_rule) return true;
  return view.finished_at !== null && hasBestRound(view.has) && scoredRounds(view).some(({ round }) => round > 1);
}

/** Return the score on the examples that select no round, or else that on all examples. */
export const reportedScore = ({ halves, score }: ScoredRound): Score => halves?.report ?? score;

/** Return the score that counts as a model's result. */
export const resultOf = (view: RunView, scored: ScoredRound): Score =>
  isIndependent(view, scored) ? reportedScore(scored) : scored.score;

/** Return true if another round has a better score on all held-out examples than the one that a half has selected. */
export function isOutdone(view: RunView, best: ScoredRound): boolean {
  const rivals = scoredRounds(view).filter(({ round }) => areComparable(view, round, best.round));
  return rivals.some(({ score }) => merit(score, view.best_by) > merit(best.score, view.best_by));
}
