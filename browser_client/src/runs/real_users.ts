/**
 * The state of each site in a run. Events call a site a real user, because it keeps its examples, unlike a simulated
 * one.
 *
 * A site answers the start of a run with `user.joined`. In each round, it sends an update, and then scores the new
 * model on its held-out examples. It can also score a model that it has trained alone.
 */
import { PROBLEMS, type UserEvaluated, type UserJoined } from '../schemas/generated/events';
import { isMoreBetter, valueIn } from './criterion';
import { isCounted } from './round_view';
import { currentRound, roundsDone, type RunView } from './run_view';

export interface RealUser {
  readonly user: string;
  /** Its latest answer to the run. */
  joined: UserJoined | null;
  /** The number of training examples in its latest answer without a problem. */
  announced: number | null;
  /**
   * The codes of its warnings about its data, from all its answers, because a repair does not change earlier rounds.
   */
  readonly doubts: Set<string>;
  withdrawn?: true;
  /** By round. Round 0 is the base model. */
  readonly evaluations: Map<number, UserEvaluated>;
}

const problemTexts = new Map<string, string>(Object.entries(PROBLEMS));

/** Return an event's problem in words, or an empty text. A problem of a later version keeps its code. */
export function problemOf(data: { problem: string | null; column?: string } | null | undefined): string {
  if (!data?.problem) return '';
  const text = problemTexts.get(data.problem) ?? data.problem;
  return data.column ? `${text} (“${data.column}”)` : text;
}

/** Return what the run awaits from a user now. */
export function owedBy(view: RunView, { user, evaluations }: RealUser): 'update' | 'scores' | null {
  if (view.finished_at !== null) return null;
  const round = currentRound(view);
  const acceptsUpdate = round?.ended_at === null && !round.excluded.has(user);
  const task = acceptsUpdate ? round.tasks.get(user) : undefined;
  if (task !== undefined && !isCounted(task)) return 'update';
  return evaluations.has(roundsDone(view)) ? null : 'scores';
}

/** Return the names of the users who owe this. */
export const awaitedUsers = (view: RunView, what: 'update' | 'scores'): string[] =>
  [...view.real_users.values()].filter((user) => owedBy(view, user) === what).map(({ user }) => user);

/**
 * Return a user's curves up to a round: that of the run's models, and that of training alone. `bestAlone` is the best
 * point of the second. For a named mean it is the last point, because nobody has said whether more is better.
 */
export function userCurves({ best_by }: RunView, { evaluations }: RealUser, criterion: string, until = Infinity) {
  const curve = (which: 'score' | 'alone'): (readonly [number, number])[] =>
    [...evaluations]
      .flatMap(([round, data]) => {
        const value = valueIn(data[which], criterion, best_by);
        return value === null || round > until ? [] : [[round, value] as const];
      })
      .sort(([a], [b]) => a - b);
  const together = curve('score');
  const alone = curve('alone');
  if (isMoreBetter(criterion) === null) return { together, alone, bestAlone: alone.at(-1) };
  const sign = isMoreBetter(criterion) ? 1 : -1;
  const bestFirst = [...alone].sort(([, a], [, b]) => sign * (b - a));
  return { together, alone, bestAlone: bestFirst.at(0) };
}
