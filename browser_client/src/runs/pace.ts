/** Estimates how long a run still takes. The estimate must be the same as Python's in tests/vectors/run_views.json. */
import { SHORTEST_PAUSE_S } from '../schemas/generated/events';
import { collectingSeconds, pausedSeconds, serverSeconds } from './pauses';
import { countedUpdates, phaseOf, type RoundView } from './round_view';
import type { RunView } from './run_view';
import { roundSeconds } from './timing';

/** The expected seconds to the end of the newest planned round and to the last model of the run. Null means unknown. */
export interface TimeLeft {
  readonly round: number | null;
  readonly run: number | null;
}

/**
 * Return the expected time that the newest round and the run still take. `now` is in milliseconds since the epoch.
 *
 * The first updates give the pace of a round. Later rounds are expected to take as long as the latest finished one, or
 * as the open one if that is faster, because a run's first round is often much slower. Pauses do not count.
 */
export function timeLeft(view: RunView, now: number): TimeLeft {
  // A round can be requested while the one before it is open, so the newest planned one counts.
  const planned = [...view.rounds.values()].filter(({ planned_at }) => planned_at !== null);
  const rounds = planned.sort((a, b) => b.round - a.round);
  const [newest] = rounds;
  if (view.finished_at !== null || !view.has.pace || newest === undefined) return { round: null, run: null };
  const finished = rounds.filter((round) => roundSeconds(round) !== null);
  // A client has `progress` only if it has worked since the last round ended.
  const clients = [...view.clients.values()].filter(({ progress }) => progress !== null).length;
  const inRound = roundLeft(newest, now, clients);
  // The whole run cannot be estimated before a round has finished, or if it is a solver without interim models, which
  // stops when it converges, or if rounds come on request. The exception is the last planned round, with which the run
  // ends too.
  if (finished.length === 0 || !view.has.interim_models || view.has.rounds_on_request) {
    return { round: inRound, run: newest.round === view.rounds_planned ? inRound : null };
  }
  // The run still needs the rest of the newest round, and the `usual` duration for each round after it.
  const overhead = serverSeconds(finished);
  const finishedTook = collectingSeconds(finished[0]!) + overhead;
  const silence = (now - Date.parse(view.last_at!)) / 1_000;
  if (inRound === null && standsStill(silence, finishedTook)) return { round: null, run: null };
  const elapsed = (now - Date.parse(newest.planned_at!)) / 1_000 - (pausedSeconds(newest) ?? 0);
  const newestTakes = elapsed + (inRound ?? Infinity) + overhead;
  const usual = Math.min(finishedTook, newestTakes);
  const laterRounds = usual * (view.rounds_planned - newest.round);
  if (roundSeconds(newest) !== null) return { round: inRound, run: laterRounds };
  const restOfRound = inRound ?? Math.max(0, usual - elapsed);
  return { round: inRound, run: restOfRound + laterRounds };
}

/** Return whether a silence is much longer than the step that should have ended it. Both are in seconds. */
const standsStill = (silence: number, step: number): boolean => silence > 2 * (step + SHORTEST_PAUSE_S);

/**
 * Return the expected seconds until an open round has its quorum, or null before any update and in a pause.
 * `clients` is the number of clients that have worked in the round.
 */
function roundLeft(round: RoundView, now: number, clients: number): number | null {
  const done = countedUpdates(round);
  const missing = round.quorum - done;
  if (phaseOf(round) !== 'open' || done === 0 || round.counted_at === null) return null;
  if (missing <= 0) return 0;
  const paused = pausedSeconds(round);
  if (paused === null) return null;
  const elapsed = (now - Date.parse(round.planned_at!)) / 1_000 - paused;
  const sinceLastUpdate = (now - Date.parse(round.counted_at)) / 1_000;
  // Divide the time until the latest update among the updates so far. Clients work in parallel, so when the first is
  // done, the others usually are almost done. Therefore count at least one update for each client.
  const betweenUpdates = (elapsed - sinceLastUpdate) / Math.max(done, clients);
  const task = betweenUpdates * Math.max(1, clients);
  if (standsStill(sinceLastUpdate, task)) return null;
  const atThisPace = missing * betweenUpdates - sinceLastUpdate;
  // While the next update is overdue, `atThisPace` falls towards 0 and below. So the estimate has a lower bound that
  // grows with time: it uses the time per update that the round would have if all missing updates arrived now.
  return Math.max(atThisPace, (missing * elapsed) / (done + missing));
}
