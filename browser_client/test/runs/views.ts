/** Fold the events of test vectors, and compare a view with that of Python. */
import { gainText } from '../../src/dashboard/compare/results';
import { NONE } from '../../src/dashboard/format';
import { agreementOf } from '../../src/runs/agreement';
import { bestRound, isIndependent, reportedScore, resultOf, scoredRounds } from '../../src/runs/best';
import type { Cost } from '../../src/runs/cost';
import { valueIn } from '../../src/runs/criterion';
import { readEntry } from '../../src/runs/entry';
import { epsilonSoFar, privacyNotes } from '../../src/runs/privacy';
import { baseScoreOf, shownModel } from '../../src/runs/result';
import { awaitedHelpers, phaseOf, type RoundView } from '../../src/runs/round_view';
import { foldEvent, ownAccuracyByRound, type RunView } from '../../src/runs/run_view';
import type { Score } from '../../src/schemas/generated/events';

/** A CloudEvent with its sequence and time in the stream. */
export interface StoredEvent {
  readonly sequence: number;
  readonly time: string;
  readonly event: unknown;
}

/** Parse and apply an event. Returns true if it changed the view, and throws CheckError if it is malformed. */
export function foldStored(view: RunView, { sequence, time, event: body }: StoredEvent): boolean {
  const { event } = readEntry(JSON.stringify({ id: `id-${sequence}`, ...(body as object) }), sequence);
  return event !== null && foldEvent(view, event, sequence, time);
}

const without = (object: object, ...keys: string[]): object =>
  Object.fromEntries(Object.entries(object).filter(([key]) => !keys.includes(key)));

/** Python leaves out the parts that a score does not have. */
const scoreJson = (score: Score | null): object | null =>
  score &&
  Object.fromEntries(
    Object.entries(score).filter(([, value]) => !['null', '{}', '[]'].includes(JSON.stringify(value))),
  );

/** Round to microseconds, the precision of times. */
const costJson = (cost: Cost): object => ({ ...cost, seconds: cost.seconds.toFixed(6) });

const PROTECTED = ['closed_at', 'checked_at', 'summed_at', 'clip_norm', 'privacy'];

const roundJson = (round: RoundView): object => ({
  ...without(
    round,
    'labelled_at',
    'sequences',
    'excluded',
    'failed',
    'isDropped',
    'leavesLate',
    'halves',
    'evaluation',
    'head',
    'hostile',
    'compared',
    'has',
    ...PROTECTED,
  ),
  ...(round.has.helpers.length > 0 && {
    checked_at: Object.fromEntries(round.checked_at),
    summed_at: Object.fromEntries(round.summed_at),
    awaited_helpers: awaitedHelpers(round),
    epsilon: round.privacy?.epsilon ?? null,
  }),
  score: scoreJson(round.score),
  phase: phaseOf(round),
  tasks: [...round.tasks.values()],
});

/** Return the view in the JSON format of Python's view, which has neither attacks nor how a run was simulated. */
export function runJson(view: RunView): object {
  const best = bestRound(view);
  const agreement = agreementOf(view);
  const shown = shownModel(view);
  const gain = gainText(view);
  const latest = scoredRounds(view).at(-1);
  return {
    ...without(
      view,
      'router',
      'simulated',
      'attack',
      'attackers',
      'base_halves',
      'protection',
      'real_users',
      'pooled',
      'is_auto',
    ),
    ...(view.protection?.terms && {
      privacy: {
        epsilon: epsilonSoFar(view),
        planned_epsilon: view.protection.terms.epsilon,
        delta: view.protection.terms.delta,
        noise: view.protection.terms.noise,
        min_users: view.protection.min_users,
        helpers: Object.fromEntries(view.protection.helpers),
        notes: privacyNotes(view),
      },
    }),
    visitors: view.visitors
      ? {
          count: view.visitors.totals.size,
          new_examples: view.visitors.counts()[0]?.[1] ?? null,
          corrections: view.visitors.counts()[1]?.[1] ?? null,
          pools: view.visitors.pools,
          shared_round: view.visitors.shared_round,
          held_back:
            view.visitors.choice.held_back.get(view.visitors.choice.newest) === 'worse'
              ? view.visitors.choice.newest
              : null,
          head: view.visitors.choice.models.get(view.visitors.shared_round)!.head,
        }
      : undefined,
    kind: view.started_at === null ? null : view.kind,
    ...(agreement && { agreement: { ...agreement, groups: Object.fromEntries(agreement.groups) } }),
    base: scoreJson(view.base),
    result: shown
      ? {
          round: shown.round,
          score: scoreJson(resultOf(view, shown)),
          base: scoreJson(baseScoreOf(view, shown)),
          gain: gain === NONE ? null : gain.replace('−', '-'),
        }
      : null,
    label_counts:
      view.labelled.size === 0
        ? null
        : { ...view.label_counts, by_class: Object.fromEntries(view.label_counts.by_class) },
    best_round: best?.round ?? null,
    best_accuracy: best && valueIn(reportedScore(best), 'accuracy', view.best_by),
    best_is_independent: best && best.halves !== null,
    independent_result:
      latest && view.has_stop_rule && isIndependent(view, latest) ? scoreJson(resultOf(view, latest)) : null,
    cost: [...view.cost.rounds.values(), view.cost.total].map(costJson),
    own_accuracy: [...ownAccuracyByRound(view)].map(([round, accuracy]) => ({ round, accuracy })),
    waiting: view.has.labels ? view.users - view.labelled.size : 0,
    labelled: [...view.labelled],
    clients: [...view.clients.values()].map((client) => ({
      ...client,
      progress: client.progress && without(client.progress, 'run', 'client'),
    })),
    rounds: [...view.rounds.values()].sort((a, b) => a.round - b.round).map(roundJson),
  };
}

/** Return Python's view without the values that only the terminal shows. */
export function shownOf(view: unknown): object {
  const { labelled, clients, rounds } = view as Record<string, readonly { readonly user: string }[]>;
  return {
    ...without(view as object, 'seed', 'base_model', 'labels', 'latest'),
    cost: (view as { cost: Cost[] }).cost.map(costJson),
    labelled: labelled!.map(({ user }) => user),
    clients: clients!.map((client) => without(client, 'kind', 'last_at')),
    rounds: rounds!.map((round) => without(round, 'deadline', 'strategy', 'submitted')),
  };
}
