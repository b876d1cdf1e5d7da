/**
 * Explains in sentences why a round took as long as it did, for the page of that round.
 */
import type { RunContents } from './contents';
import { formatSeconds } from './durations';
import { isCounted, type RoundView, type TaskView } from './round_view';
import { median } from './statistics';
import { roundSeconds, secondsByStage, secondsWaited, type Stage, STAGES, usualSeconds } from './timing';

/** The words for each stage. `updates` replaces `waiting` and `training` if the clients report no times. */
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

/**
 * A round between these multiples of the median counts as usual. They are a judgement, and about each other's inverse.
 */
const SLOWER_RATIO = 1.15;
const FASTER_RATIO = 0.87;
/** The smallest median that a duration is divided by, because rounds of virtual time can take none. */
const SHORTEST_MEDIAN_S = 0.001;

/**
 * Explain in sentences how long the round took, and why. `others` are the run's other rounds. Returns no sentences
 * while the round has no model.
 */
export function explainRound(round: RoundView, others: readonly RoundView[]): readonly string[] {
  const seconds = roundSeconds(round);
  if (seconds === null) return [];
  const usual = usualSeconds(others);
  // A round may first wait until the server has labelled the users' examples. `seconds` does not include that time.
  const took = `Round ${round.round} took ${formatSeconds(seconds)}${round.labelled_at === null ? '' : ' after the labelling'}`;
  const sentences = [
    usual === null
      ? `${took}.`
      : `${took}, ${compared(seconds, usual)} (median of the other rounds: ${formatSeconds(usual)}).`,
  ];
  const isSlow = usual !== null && seconds > usual;
  // For a slow round, find the stage that exceeds its usual time the most. Otherwise find the longest stage.
  const stage = longestStage(round, isSlow ? others : []);
  if (stage !== null) {
    sentences.push(`Most of the ${isSlow ? 'extra time' : 'time'} was spent ${activityIn(stage, round.has)}.`);
  }
  if (round.extended_at.length > 0) {
    const times = round.extended_at.length === 1 ? 'once' : `${round.extended_at.length} times`;
    sentences.push(`Its deadline was extended ${times}, because too few updates had arrived.`);
  }
  const last = lastCountedTask(round);
  if (last !== null && !round.has.labels) {
    // Only the tasks of simulated users wait for any free client, so the sentences about clients below do not apply to
    // sites and visitors. For a place, only the client's name tells who has sent the update.
    const sender = round.has.places ? last.client : last.user;
    return [...sentences, `The last update came from ${sender}.`];
  }
  if (last !== null) sentences.push(...aboutLastUpdate(last, round.has.user_figures));
  const clients = clientCount(round);
  const usualClients = median(others.map(clientCount).filter((count) => count > 0));
  if (usualClients !== null && clients < usualClients) {
    const noun = clients === 1 ? 'client' : 'clients';
    sentences.push(`Only ${clients} ${noun} trained in this round (median of the other rounds: ${usualClients}).`);
  }
  return sentences;
}

/** Put a stage into words. Runs with `places` wait for visitors, and in some runs clients skip the `predictions`. */
function activityIn(stage: Stage, has: RunContents): string {
  if (stage === 'waiting' && has.places) return 'waiting for visitors';
  if (stage === 'training' && !has.predictions) return 'training';
  return ACTIVITIES[stage];
}

/** Return the task whose update arrived last among those that go into the round's model. */
function lastCountedTask(round: RoundView): TaskView | null {
  let last: TaskView | null = null;
  let latest = -Infinity;
  for (const task of round.tasks.values()) {
    if (!isCounted(task)) continue;
    // The updates' sequence numbers in the event stream have the same order as their times, and are faster to compare.
    const sequence = round.sequences.get(task.user) ?? 0;
    if (sequence > latest) {
      last = task;
      latest = sequence;
    }
  }
  return last;
}

function aboutLastUpdate(task: TaskView, hasTimes: boolean): readonly string[] {
  let sentence = `The last update was the one for ${task.user}.`;
  if (hasTimes) {
    const waited = formatSeconds(secondsWaited(task)!);
    const computed = formatSeconds(task.predict_s + task.train_s);
    sentence += ` The task waited ${waited} for a free client, then ${task.client} computed for ${computed}.`;
  }
  // A task keeps the code of its latest rejection, even after a later update was accepted.
  if (task.code === null) return [sentence];
  return [sentence, `An earlier update for ${task.user} was rejected (${task.code}).`];
}

/** Return the stage that exceeds its median in `others` the most. Without others, that is the longest stage. */
function longestStage(round: RoundView, others: readonly RoundView[]): Stage | null {
  const ofRound = secondsByStage(round);
  const ofOthers = others.map(secondsByStage);
  let longest: Stage | null = null;
  let most = 0;
  // Skip the first and last stage, labelling and evaluation, because a round's duration does not include them.
  for (const stage of STAGES.slice(1, -1)) {
    const durations = ofOthers.flatMap((seconds) => seconds[stage] ?? []);
    const usual = median(durations) ?? 0;
    const excess = (ofRound[stage] ?? 0) - usual;
    if (excess > most) {
      longest = stage;
      most = excess;
    }
  }
  return longest;
}

const clientCount = (round: RoundView): number =>
  new Set([...round.tasks.values()].filter(isCounted).map(({ client }) => client)).size;

function compared(seconds: number, usual: number): string {
  const ratio = seconds / Math.max(usual, SHORTEST_MEDIAN_S);
  if (ratio > SLOWER_RATIO) return `${ratio.toFixed(1)} times as long as usual`;
  return ratio < FASTER_RATIO ? 'less than usual' : 'about as long as usual';
}
