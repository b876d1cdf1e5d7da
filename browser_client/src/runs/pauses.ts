/** Tells a round's working time from its pauses. fedbus/runs/views/pauses.py has the same rules, and explains them. */
import {
  RECURRING,
  SHORTEST_FIRST_PAUSE_S,
  SHORTEST_PAUSE_S,
  SHORTEST_SITE_PAUSE_S,
} from '../schemas/generated/events';
import { isCounted, type RoundView } from './round_view';
import { secondsBetween } from './timing';

interface Update {
  /** Seconds since `round.planned`. */
  readonly time: number;
  readonly client: string;
  readonly computed: number;
}

/**
 * Return the seconds between `round.planned` and the latest update in which nobody worked. Return null if a long task
 * cannot be told from a pause yet, because masked updates report no times.
 */
export function pausedSeconds(round: RoundView): number | null {
  const updates = [...round.tasks.values()].filter(isCounted).map((task) => ({
    time: sincePlanned(round, task.submitted_at),
    client: task.client,
    computed: task.predict_s + task.train_s,
  }));
  updates.sort((a, b) => a.time - b.time);
  const usual = usualTaskSeconds(updates);
  if (usual === null && !round.has.user_figures) return null;
  const task = usual ?? 0;
  let total = 0;
  let previous = 0;
  for (const [index, { time, computed }] of updates.entries()) {
    const idle = time - previous - Math.max(computed, task);
    if (idle >= shortestPause(round, index) + task) total += idle;
    previous = time;
  }
  return total;
}

function shortestPause(round: RoundView, earlierUpdates: number): number {
  if (!round.has.labels) return SHORTEST_SITE_PAUSE_S;
  return earlierUpdates > 0 ? SHORTEST_PAUSE_S : SHORTEST_FIRST_PAUSE_S;
}

/** Return the median seconds between two updates of one client, which include its transfers. */
function usualTaskSeconds(updates: readonly Update[]): number | null {
  const previous = new Map<string, number>();
  const durations = [];
  for (const { client, time } of updates) {
    if (previous.has(client)) durations.push(time - previous.get(client)!);
    previous.set(client, time);
  }
  if (durations.length < RECURRING) return null;
  durations.sort((a, b) => a - b);
  return durations[Math.floor((durations.length - 1) / 2)]!;
}

/** Return the seconds in which clients have worked on a finished round. */
export function collectingSeconds(round: RoundView): number {
  return collected(round) - (pausedSeconds(round) ?? 0);
}

/** Return the usual seconds for planning a round and for making its model, given finished rounds, newest first. */
export function serverSeconds(finished: readonly RoundView[]): number {
  const latest = finished.slice(0, RECURRING);
  const planning = latest.map((round) => secondsBetween(round.started_at, round.planned_at) ?? 0);
  const closing = latest.map((round) => sincePlanned(round, round.published_at) - collected(round));
  return recurring(planning) + recurring(closing);
}

/** Return the part of a step's durations that has occurred each time. A single long one may be an outage. */
function recurring(durations: readonly number[]): number {
  if (durations.length === 1 && durations[0]! >= SHORTEST_PAUSE_S) return 0;
  return Math.min(...durations);
}

/** Some simulations have no events about single updates. */
const collected = (round: RoundView): number => sincePlanned(round, round.counted_at ?? round.ended_at);

/** An asynchronous round also takes updates that came before its `round.planned`. */
const sincePlanned = (round: RoundView, moment: string | null): number =>
  Math.max(0, secondsBetween(round.planned_at, moment) ?? 0);
