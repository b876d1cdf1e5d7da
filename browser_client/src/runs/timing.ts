/** Measures how long rounds took, and explains why one took longer than others. */
import { formatSeconds } from './durations';
import { isCounted, type RoundView, type TaskView } from './round_view';

/** The stages of a round, in order. `updates` replaces `waiting` and `training` if the clients report no times. */
export const STAGES = [
  'labelling',
  'planning',
  'waiting',
  'training',
  'updates',
  'helpers',
  'aggregation',
  'evaluation',
] as const;
export type Stage = (typeof STAGES)[number];

const ACTIVITIES: Readonly<Record<Stage, string>> = {
  labelling: 'labelling the examples',
  planning: 'planning the round',
  waiting: 'waiting for clients to connect, load and upload',
  training: 'predicting and training',
  updates: 'waiting for updates',
  helpers: 'waiting for the helpers',
  aggregation: 'aggregating the updates',
  evaluation: 'evaluating the new model',
};

/** Return the seconds between two ISO 8601 times, or null if one is unknown. */
export function secondsBetween(from: string | null, to: string | null): number | null {
  return from === null || to === null
    ? null
    : Math.max(0, (Date.parse(to) - Date.parse(from) + belowMs(to) - belowMs(from)) / 1000);
}

/** Return the fraction of a millisecond that `Date` drops. Sums over short rounds would differ from those of Python. */
const belowMs = (time: string): number => Number(`0.${/\.\d{3}(\d+)/.exec(time)?.[1] ?? 0}`);

/** Return the seconds from the round's start to its new model without labelling, or null before that model. */
export const roundSeconds = (round: RoundView): number | null =>
  secondsBetween(round.labelled_at ?? round.started_at, round.published_at);

/** Return the median of `roundSeconds`, or null if no round has a model. */
export const usualSeconds = (rounds: Iterable<RoundView>): number | null =>
  median([...rounds].flatMap((round) => roundSeconds(round) ?? []));

/** Return the seconds that each finished stage of the round took. */
export function secondsByStage(round: RoundView): Readonly<Record<Stage, number | null>> {
  const unmasked = round.summed_at.size === round.has.helpers.length ? [...round.summed_at.values()].at(-1) : undefined;
  const hasHelpers = round.has.helpers.length > 0 && round.closed_at !== null;
  const open = secondsBetween(round.planned_at, hasHelpers ? round.closed_at : round.ended_at);
  const training = open === null ? null : computingSeconds(round) || null;
  return {
    labelling: secondsBetween(round.started_at, round.labelled_at),
    planning: secondsBetween(round.labelled_at ?? round.started_at, round.planned_at),
    waiting: training === null ? null : Math.max(0, open! - training),
    training,
    updates: training === null ? open : null,
    helpers: hasHelpers ? secondsBetween(round.closed_at, unmasked ?? (round.failed ? round.ended_at : null)) : null,
    aggregation: secondsBetween(unmasked ?? round.ended_at, round.published_at),
    evaluation: secondsBetween(round.published_at, round.evaluated_at),
  };
}

/** Return the seconds of an ended round in which at least one client predicted or trained. */
function computingSeconds({ tasks, planned_at, ended_at }: RoundView): number {
  const spans = [...tasks.values()]
    .filter(({ submitted_at }) => submitted_at !== null)
    .map((task) => [computationStart(task)!, Math.min(Date.parse(task.submitted_at!), Date.parse(ended_at!))] as const);
  let [sum, reached] = [0, Date.parse(planned_at!)];
  for (const [from, to] of spans.sort(([a], [b]) => a - b)) {
    sum += Math.max(0, to - Math.max(from, reached));
    reached = Math.max(reached, to);
  }
  return sum / 1000;
}

/**
 * Estimate when a client started to compute the task, in milliseconds since the epoch. Clients report only the duration,
 * so the estimate counts back from the update.
 */
export function computationStart(task: TaskView): number | null {
  if (task.submitted_at === null) return null;
  const computed = 1000 * (task.predict_s + task.train_s);
  return Math.max(Date.parse(task.assigned_at ?? task.submitted_at), Date.parse(task.submitted_at) - computed);
}

/** Estimate the seconds for which a task waited for a client, or return null before its update. */
export function secondsWaited(task: TaskView): number | null {
  const began = computationStart(task);
  return began === null ? null : (began - Date.parse(task.assigned_at ?? task.submitted_at!)) / 1000;
}

/** Return the task with the last update that counts. */
function lastCountedTask(round: RoundView): TaskView | null {
  let [last, latest]: [TaskView | null, number] = [null, -Infinity];
  for (const task of round.tasks.values()) {
    // Sequences have the same order as times and are faster to compare.
    const sequence = isCounted(task) ? (round.sequences.get(task.user) ?? 0) : -Infinity;
    if (sequence > latest) [last, latest] = [task, sequence];
  }
  return last;
}

/**
 * Explain in sentences how long the round took, and why. `others` are the run's other rounds. Returns no sentences
 * while the round has no model.
 */
export function explainRound(round: RoundView, others: readonly RoundView[]): readonly string[] {
  const seconds = roundSeconds(round);
  if (seconds === null) return [];
  const usual = usualSeconds(others);
  const took = `Round ${round.round} took ${formatSeconds(seconds)}${round.labelled_at === null ? '' : ' after the labelling'}`;
  const sentences = [
    usual === null
      ? `${took}.`
      : `${took}, ${compared(seconds, usual)} (median of the other rounds: ${formatSeconds(usual)}).`,
  ];
  const isSlow = usual !== null && seconds > usual;
  const stage = longestStage(round, isSlow ? others : []);
  if (stage !== null) {
    const activity =
      stage === 'waiting' && round.has.visitors
        ? 'waiting for visitors'
        : stage === 'training' && !round.has.predictions
          ? stage
          : ACTIVITIES[stage];
    sentences.push(`Most of the ${isSlow ? 'extra time' : 'time'} was spent ${activity}.`);
  }
  if (round.extended_at.length > 0) {
    const times = round.extended_at.length === 1 ? 'once' : `${round.extended_at.length} times`;
    sentences.push(`Its deadline was extended ${times}, because too few updates had arrived.`);
  }
  const last = lastCountedTask(round);
  if (last !== null && !round.has.labels)
    return [...sentences, `The last update came from ${round.has.visitors ? last.client : last.user}.`];
  if (last !== null) sentences.push(...aboutLastUpdate(last, !round.has.user_figures));
  const clients = clientCount(round);
  const usualClients = median(others.map(clientCount).filter((count) => count > 0));
  if (usualClients !== null && clients < usualClients) {
    const noun = clients === 1 ? 'client' : 'clients';
    sentences.push(`Only ${clients} ${noun} trained in this round (median of the other rounds: ${usualClients}).`);
  }
  return sentences;
}

function aboutLastUpdate(task: TaskView, isBlank: boolean): readonly string[] {
  const waited = secondsWaited(task)!;
  const computed = task.predict_s + task.train_s;
  const times = ` The task waited ${formatSeconds(waited)} for a free client, then ${task.client} computed for ${formatSeconds(computed)}.`;
  const sentence = `The last update was the one for ${task.user}.${isBlank ? '' : times}`;
  return task.code === null
    ? [sentence]
    : [sentence, `An earlier update for ${task.user} was rejected (${task.code}).`];
}

/** Return the stage that exceeds its median in `others` the most. The first and last are not in `roundSeconds`. */
function longestStage(round: RoundView, others: readonly RoundView[]): Stage | null {
  const own = secondsByStage(round);
  const usual = others.map(secondsByStage);
  let longest: Stage | null = null;
  let most = 0;
  for (const stage of STAGES.slice(1, -1)) {
    const excess = (own[stage] ?? 0) - (median(usual.flatMap((seconds) => seconds[stage] ?? [])) ?? 0);
    if (excess > most) [longest, most] = [stage, excess];
  }
  return longest;
}

const clientCount = (round: RoundView): number =>
  new Set([...round.tasks.values()].filter(isCounted).map(({ client }) => client)).size;

function compared(seconds: number, usual: number): string {
  const ratio = seconds / Math.max(usual, 0.001);
  if (ratio > 1.15) return `${ratio.toFixed(1)} times as long as usual`;
  return ratio < 0.87 ? 'less than usual' : 'about as long as usual';
}

export function median(values: readonly number[]): number | null {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  if (sorted.length === 0) return null;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}
