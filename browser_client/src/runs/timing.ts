/**
 * Measures how long rounds took, explains why one took longer than others, and estimates how long a run still takes.
 * The estimate must be the same as Python's in tests/vectors/run_views.json. With simulated devices, a round can take
 * hours of virtual time.
 */
import { SHORTEST_PAUSE_S } from '../schemas/generated/events';
import { countedUpdates, isCounted, phaseOf, type RoundView, type TaskView } from './round_view';
import type { RunView } from './run_view';

/** Format seconds in at most two units: "1 h 5 min". */
export function duration(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole < 3_600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  if (whole < 86_400) return `${Math.floor(whole / 3_600)} h ${Math.floor((whole % 3_600) / 60)} min`;
  return `${Math.floor(whole / 86_400)} d ${Math.floor((whole % 86_400) / 3_600)} h`;
}

/** Like `duration`, but in seconds up to two minutes, with one decimal below ten seconds: "9.9 s", "2 min 15 s". */
export function formatSeconds(seconds: number): string {
  return seconds >= 120 ? duration(seconds) : `${seconds.toFixed(seconds >= 10 ? 0 : 1)} s`;
}

/** The stages of a round, in order. */
export const STAGES = ['planning', 'training', 'aggregation', 'evaluation'] as const;
export type Stage = (typeof STAGES)[number];

const ACTIVITIES: Readonly<Record<Stage, string>> = {
  planning: 'planning the round',
  training: 'waiting for updates',
  aggregation: 'aggregating the updates',
  evaluation: 'evaluating the new model',
};

/** Return the seconds between two ISO 8601 times, or null if one is unknown. */
export function secondsBetween(from: string | null, to: string | null): number | null {
  return from === null || to === null ? null : Math.max(0, (Date.parse(to) - Date.parse(from)) / 1000);
}

/** Return the seconds from the round's start to its new model, or null while there is none. */
export const roundSeconds = (round: RoundView): number | null => secondsBetween(round.started_at, round.published_at);

/** Return the median of `roundSeconds`, or null if no round has a model. */
export const usualSeconds = (rounds: Iterable<RoundView>): number | null =>
  median([...rounds].flatMap((round) => roundSeconds(round) ?? []));

/** Return the seconds that each finished stage of the round took. */
export function secondsByStage(round: RoundView): Readonly<Record<Stage, number | null>> {
  return {
    planning: secondsBetween(round.started_at, round.planned_at),
    training: secondsBetween(round.planned_at, round.ended_at),
    aggregation: secondsBetween(round.ended_at, round.published_at),
    evaluation: secondsBetween(round.published_at, round.evaluated_at),
  };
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
  const took = `Round ${round.round} took ${formatSeconds(seconds)}`;
  const sentences = [
    usual === null
      ? `${took}.`
      : `${took}, ${compared(seconds, usual)} (median of the other rounds: ${formatSeconds(usual)}).`,
  ];
  const isSlow = usual !== null && seconds > usual;
  const stage = longestStage(round, isSlow ? others : []);
  if (stage !== null) {
    sentences.push(`Most of the ${isSlow ? 'extra time' : 'time'} was spent ${ACTIVITIES[stage]}.`);
  }
  if (round.extended_at.length > 0) {
    const times = round.extended_at.length === 1 ? 'once' : `${round.extended_at.length} times`;
    sentences.push(`Its deadline was extended ${times}, because too few updates had arrived.`);
  }
  const last = lastCountedTask(round);
  if (last !== null) sentences.push(...aboutLastUpdate(last));
  const clients = clientCount(round);
  const usualClients = median(others.map(clientCount).filter((count) => count > 0));
  if (usualClients !== null && clients < usualClients) {
    const noun = clients === 1 ? 'client' : 'clients';
    sentences.push(`Only ${clients} ${noun} trained in this round (median of the other rounds: ${usualClients}).`);
  }
  return sentences;
}

function aboutLastUpdate(task: TaskView): readonly string[] {
  const waited = secondsWaited(task)!;
  const computed = task.predict_s + task.train_s;
  const sentence =
    `The last update was the one for ${task.user}. ` +
    `The task waited ${formatSeconds(waited)} for a free client, then ${task.client} computed for ${formatSeconds(computed)}.`;
  return task.code === null
    ? [sentence]
    : [sentence, `An earlier update for ${task.user} was rejected (${task.code}).`];
}

/** Return the stage that exceeds its median in `others` the most. Evaluation is not part of `roundSeconds`. */
function longestStage(round: RoundView, others: readonly RoundView[]): Stage | null {
  const own = secondsByStage(round);
  const usual = others.map(secondsByStage);
  let longest: Stage | null = null;
  let most = 0;
  for (const stage of STAGES.slice(0, 3)) {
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

/** The expected seconds to the end of the newest planned round and to the last model of the run. Null means unknown. */
export interface TimeLeft {
  readonly round: number | null;
  readonly run: number | null;
}

/**
 * Return the expected time that the newest round and the run still take. The first updates give the pace of a round.
 * Later rounds are expected to take as long as the latest finished one, or as the open one if that is faster, because
 * the first is often much slower. Pauses do not count.
 */
export function timeLeft(view: RunView, now: number): TimeLeft {
  // A round can be requested while the one before it is open, so the newest planned one counts.
  const planned = [...view.rounds.values()].filter(({ planned_at }) => planned_at !== null);
  const rounds = planned.sort((a, b) => b.round - a.round);
  const [newest] = rounds;
  if (view.finished_at !== null || newest === undefined) return { round: null, run: null };
  const finished = rounds.find((round) => roundSeconds(round) !== null);
  const clients = [...view.clients.values()].filter(({ progress }) => progress !== null).length;
  const inRound = roundLeft(newest, now, clients);
  if (finished === undefined) return { round: inRound, run: newest.round === view.rounds_planned ? inRound : null };
  const begun = (secondsBetween(newest.started_at, new Date(now).toISOString()) ?? 0) - newest.paused_s;
  const usual = Math.min(roundSeconds(finished)! - finished.paused_s, begun + (inRound ?? Infinity));
  const rest = roundSeconds(newest) !== null ? 0 : (inRound ?? Math.max(0, usual - begun));
  return { round: inRound, run: rest + usual * (view.rounds_planned - newest.round) };
}

/**
 * Return the expected seconds until an open round has its quorum, or null before any update and in a pause.
 * `clients` is the number of clients that have worked in the round.
 */
function roundLeft(round: RoundView, now: number, clients: number): number | null {
  const done = countedUpdates(round);
  const missing = round.quorum - done;
  if (phaseOf(round) !== 'open' || done === 0 || round.counted_at === null) return null;
  if (missing <= 0) return 0;
  const elapsed = (now - Date.parse(round.planned_at!)) / 1_000 - round.paused_s;
  const waited = (now - Date.parse(round.counted_at)) / 1_000;
  // The clients work at the same time. When the first of them is done, the others usually are almost done.
  const betweenUpdates = (elapsed - waited) / Math.max(done, clients);
  if (waited > SHORTEST_PAUSE_S + 2 * betweenUpdates * Math.max(1, clients)) return null;
  const atThisPace = missing * betweenUpdates - waited;
  // If the next update is late, that value falls and this one rises. It assumes that all missing updates come now.
  return Math.max(atThisPace, (missing * elapsed) / (done + missing));
}

/** Format an expected duration, rounded up: "about 40 s", "about 9 min" or "about 1 h 20 min". */
export function about(seconds: number): string {
  const tens = Math.max(1, Math.ceil(seconds / 10));
  if (tens < 9) return `about ${10 * tens} s`;
  const minutes = Math.ceil(seconds / 60);
  if (minutes < 60) return `about ${minutes} min`;
  const rounded = 10 * Math.ceil(minutes / 10);
  const rest = rounded % 60;
  return `about ${Math.floor(rounded / 60)} h${rest === 0 ? '' : ` ${rest} min`}`;
}
