/**
 * The state of each site in a run.
 *
 * A site answers the start of a run with `user.joined`. In each round, it sends an update, and then scores the new
 * model on its held-out examples. It can also score a model that it has trained alone.
 */
import {
  type EvaluationFailed,
  type FitAnswer,
  LACKS,
  LEFT_OUT,
  OBSTACLES,
  PERSON_OBSTACLES,
  QUESTIONS,
  PROBLEMS,
  type UserEvaluated,
  type UserJoined,
} from '../schemas/generated/events';
import { isMoreBetter, valueIn } from './criterion';
import { newestRound } from './result';
import { isCounted } from './round_view';
import { currentRound, roundsDone, type RunView } from './run_view';
import type { RealUser } from './site_joins';

const problemTexts = new Map<string, string>(Object.entries(PROBLEMS));
const leftOutTexts = new Map<string, string>(Object.entries(LEFT_OUT));
const obstacleTexts = new Map<string, string>(Object.entries({ ...OBSTACLES, ...QUESTIONS }));
const personTexts = new Map<string, string>([...obstacleTexts, ...Object.entries(PERSON_OBSTACLES)]);

type JoinDetails = Pick<UserJoined, 'column' | 'fit'>;

/** Return an event's problem in words, or an empty text. A code that this version does not know is shown as it is. */
export function problemOf(data: (Pick<UserEvaluated, 'problem'> & Partial<JoinDetails>) | null | undefined): string {
  if (!data?.problem) return '';
  const text = problemTexts.get(data.problem) ?? data.problem;
  const causes = data.fit ? obstaclesOf(data.fit) : [];
  if (causes.length > 0) return `${text}: ${causes.join('; ')}. fedbus watch prints the ways on`;
  return data.column ? `${text} (“${data.column}”)` : text;
}

/** Return whether a site's operator has yet to approve or refuse the run. */
export const isUndecided = ({ joined }: RealUser): boolean => joined?.problem === 'undecided';

/** Return which tables a site has withheld from its scores, or an empty text. */
export function leftOutOf(evaluation: UserEvaluated | undefined): string {
  const tables = evaluation?.score?.left_out ?? [];
  const texts = tables.map((table) => leftOutTexts.get(table) ?? table);
  return texts.length > 0 ? `its small cells hold back ${texts.join('; ')}` : '';
}

/** Return why a site sends no sums for a linear fit. */
function obstaclesOf({ min_count, remarks, counts_persons }: FitAnswer): string[] {
  const texts = counts_persons ? personTexts : obstacleTexts;
  return remarks.flatMap(({ kind, column, question }) => {
    const text = texts.get(question ?? kind)?.replace('{minimum}', String(min_count));
    // A function as the replacement keeps a `$` in the name as it is.
    return text === undefined ? [] : [text.replace('{column}', () => `“${column}”`)];
  });
}

/** Return what the run awaits from a site: its update for the open round, or else its scores of the newest model. */
export function owedBy(view: RunView, { user, evaluations }: RealUser): 'update' | 'scores' | null {
  if (view.finished_at !== null) return null;
  const round = currentRound(view);
  // A round takes updates until it ends, except from `excluded` sites, whose update it has rejected for good.
  const acceptsUpdate = round?.ended_at === null && !round.excluded.has(user);
  const task = acceptsUpdate ? round.tasks.get(user) : undefined;
  if (task !== undefined && !isCounted(task)) return 'update';
  if (view.has.side_by_side) {
    // Nothing waits for the scores of the base model. A dropped round has a number, but no model.
    const newest = newestRound(view);
    return newest === 0 || evaluations.has(newest) ? null : 'scores';
  }
  return view.has.study || evaluations.has(roundsDone(view)) ? null : 'scores';
}

/** Return the names of the sites from which the run awaits `what`. */
export const awaitedUsers = (view: RunView, what: 'update' | 'scores'): string[] =>
  [...view.real_users.values()].filter((user) => owedBy(view, user) === what).map(({ user }) => user);

/**
 * Return a site's scores up to the round `until`, as points [round, value] of a criterion such as the accuracy.
 * `together` is the curve of the run's models, and `alone` that of the site's own. `bestAlone` is the best point of
 * `alone`, or its last point for a custom metric of which it is unknown whether more is better.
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

/** Return true if no site has sent scores, and false if the evaluator itself has failed. */
export const lacksScores = ({ reason }: EvaluationFailed): boolean => reason.startsWith(LACKS.scores);
