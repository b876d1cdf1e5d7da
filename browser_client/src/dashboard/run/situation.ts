/** Decides what the top of a run's page says about the run's situation. status.tsx draws it. */
import { bestRound, isOutdone, scoredRounds } from '../../runs/best';
import { hasBestRound } from '../../runs/contents';
import { about, duration, formatSeconds } from '../../runs/durations';
import { timeLeft } from '../../runs/pace';
import { absentHelpers } from '../../runs/privacy';
import { isUndecided, problemOf } from '../../runs/real_users';
import { newestRound } from '../../runs/result';
import { currentRound, roundsDone, type RunView } from '../../runs/run_view';
import { secondsBetween } from '../../runs/timing';
import type { Obstacle } from '../../schemas/generated/gateway';
import { asSentence, capital, NAMES_IN_A_LINE, quantity, shortList } from '../format';
import { isFault } from '../obstacles';
import { modelSituation } from '../owners/models';
import { modelName } from '../run_texts';
import { approveCommand } from '../starting/site_commands';
import { statusText } from './progress_text';

export interface Situation {
  readonly tone: 'working' | 'waiting' | 'done' | 'poor' | 'stopped' | 'failed';
  readonly title: string;
  /** Whole sentences. They can contain text from events. */
  readonly text: string;
  /** A shell command that completes the text. */
  readonly command?: string;
  /** The gateway's diagnosis, in place of a text. */
  readonly obstacles?: readonly Obstacle[];
  /** What the person who manages the run should do next, if anything. */
  readonly step?:
    | 'add-device'
    | 'start'
    | 'next-round'
    | 'await-owners'
    | 'embed'
    | 'see-rounds'
    | 'see-sites'
    | 'see-helpers'
    | 'download'
    | 'try-again';
}

/** What the gateway knows beyond the run's events. */
export interface Presence {
  /** The time that the page shows, in milliseconds. */
  readonly now: number;
  /**
   * The number of connected clients. Null for a recorded file, during a replay, and without an administrator's token.
   */
  readonly devices: number | null;
  /** The state of each site's connection by its name, such as `connected` or `revoked`. Empty if they are unknown. */
  readonly sites: ReadonlyMap<string, string>;
  /** The gateway's diagnosis. It is empty for a recorded file and during a replay. */
  readonly obstacles: readonly Obstacle[];
}

/** Milliseconds without an event after which the page says how long the present step has taken. */
const SILENT_MS = 120_000;

/** Return how the run has ended, or its first obstacle, or else what comes next. See `shortfallOf` for `shortfall`. */
export function situationOf(view: RunView, presence: Presence, shortfall = ''): Situation {
  if (view.finished_at !== null) return ending(view, shortfall || shortfallOfTraining(view));
  const title = capital(statusText(view, currentRound(view)));
  // A round that waits for its request has a button instead of a command. Owners of photos are mostly away.
  const expected = view.has.rounds_on_request ? ['start', 'site'] : ['start'];
  const obstacles = presence.obstacles.filter(({ kind }) => !expected.includes(kind));
  if (obstacles.length > 0) return obstructed(obstacles, title);
  // While the server still labels the examples, a missing helper delays nothing.
  if (absentHelpers(view).length > 0 && view.status !== 'labelling') {
    return { tone: 'waiting', title, text: 'Secure aggregation needs all of its helpers.', step: 'see-helpers' };
  }
  if (view.has.rounds_on_request && view.rounds.size > 0) return modelSituation(view, presence.sites);
  if (view.status === 'waiting') {
    const later = view.has.rounds_on_request ? '' : ' Later rounds follow by themselves.';
    return { tone: 'waiting', title, text: `The run is ready.${later}`, step: 'start' };
  }
  if (awaitsFirstDevice(view, presence)) {
    const text = 'Nothing trains until a browser tab or a client takes part.';
    return { tone: 'waiting', title: 'Waiting for a device', text, step: 'add-device' };
  }
  if (view.visitors?.totals.size === 0) {
    const text = 'Put the model on your page, or share a link to it.';
    return { tone: 'waiting', title: 'Waiting for the first visitor', text, step: 'embed' };
  }
  if (heldBackText(view) !== '') {
    const text = `${heldBackText(view)} Pages keep ${modelName(view.visitors!.shared_round)}.`;
    return { tone: 'waiting', title: 'Pages do not get the newest model', text, step: 'see-rounds' };
  }
  return waitForSites(view, presence, title) ?? { tone: 'working', title, text: outlook(view, presence) };
}

/** Say which sites hold the run up, if any. Every study begins with a wait for approvals, so that is no trouble. */
function waitForSites(view: RunView, presence: Presence, progress: string): Situation | null {
  const troubles = shortList(siteTroubles(view, presence), NAMES_IN_A_LINE);
  const deciding = [...view.real_users.values()].filter((site) => !site.withdrawn && isUndecided(site));
  const names = deciding.map(({ user }) => user);
  const undecided = shortList(names, NAMES_IN_A_LINE);
  const command = approveCommand(view.run);
  if (troubles !== '') {
    const text = `Check the sites: ${troubles}.`;
    const trouble = { tone: 'waiting', title: progress, text, step: 'see-sites' } as const;
    return undecided === '' ? trouble : { ...trouble, text: `${text} To approve the study at ${undecided}:`, command };
  }
  if (undecided === '') return null;
  const text = 'Each site reads the study first. To take part, its operator runs:';
  return { tone: 'working', title: `Waiting for approval at ${undecided}`, text, command };
}

/** Present a diagnosis. `progress` is the title that the run's events give. */
function obstructed(obstacles: readonly Obstacle[], progress: string): Situation {
  const fault = obstacles.find(isFault);
  if (fault) return { tone: 'failed', title: capital(fault.problem), text: '', obstacles };
  const waiting = { tone: 'waiting', title: progress, text: '', obstacles } as const;
  switch (obstacles[0]!.kind) {
    case 'client':
      return { ...waiting, title: 'Waiting for a device', step: 'add-device' };
    case 'helper':
      return { ...waiting, step: 'see-helpers' };
    default:
      return waiting;
  }
}

/**
 * Explain why the newest model is held back. The text is empty if pages get it, or if it only awaits its evaluation.
 */
export function heldBackText({ visitors }: RunView): string {
  if (visitors === null) return '';
  const { newest, held_back } = visitors.choice;
  switch (held_back.get(newest)) {
    case 'worse':
      return `Round ${newest} is held back, because it scores too low on the test examples.`;
    case 'failed':
      return `Round ${newest} is held back, because it could not be measured.`;
    default:
      return '';
  }
}

/** Return whether a round of simulated users is open, and no client has ever come to train them. */
function awaitsFirstDevice(view: RunView, { devices }: Presence): boolean {
  const isRoundOpen = currentRound(view)?.ended_at === null;
  // The server has labels only for simulated users. `view.simulated` marks an offline simulation, which needs no
  // clients.
  if (!isRoundOpen || !view.has.labels || view.simulated !== null) return false;
  // An unknown number of devices counts as none.
  return view.clients.size === 0 && (devices === null || devices === 0);
}

/**
 * Describe each site that holds the run up. A site whose connection is unknown is presumed to be connected. Nothing
 * waits for a `withdrawn` site.
 */
function siteTroubles(view: RunView, { sites }: Presence): string[] {
  return [...view.real_users.values()].flatMap(({ user, joined, withdrawn }) => {
    const connection = sites.get(user) ?? 'connected';
    if (withdrawn) return [];
    if (connection === 'refused') return `${user} is refused for its version of fedbus`;
    if (connection !== 'connected') return `${user} is ${connection}`;
    if (joined === null) return `${user} has not joined`;
    if (joined.problem === 'undecided') return [];
    if (joined.problem === 'declined') return `${user} has refused the study`;
    if (joined.problem === 'inexact' && view.has.study) return `${user} waits for its operator`;
    if (joined.problem === 'inexact') return `${user} has small cells or doubtful values`;
    return problemOf(joined) === '' ? [] : `${user} has a problem`;
  });
}

/** Say what comes next in a run without a known obstacle. */
function outlook(view: RunView, { now, sites }: Presence): string {
  const ago = (time: string): string => `${duration(Math.max(0, now - Date.parse(time)) / 1_000)} ago`;
  // Places wait for a visitor to come by, so a long silence is normal for them.
  if (view.has.places && currentRound(view)?.ended_at === null) {
    const answered = [...view.rounds.values()].flatMap(({ counted_at }) => counted_at ?? []).at(-1);
    return `There is nothing to do.${answered ? ` The last label came ${ago(answered)}.` : ''}`;
  }
  if (now - Date.parse(view.last_at!) > SILENT_MS) {
    return `The last event was ${ago(view.last_at!)}. To see what the run waits for: fedbus watch ${view.run}`;
  }
  // The number of a fit's rounds is not known in advance.
  if (view.has.study) return 'The report appears here when all analyses have ended, usually within twelve rounds.';
  if (view.has.coefficients) return 'The report appears here when the model has converged, usually within ten rounds.';
  const started = `There is nothing to do. The run began ${ago(view.started_at!)}`;
  // Estimate the time only if rounds have a steady pace and every site's connection is known, since a site may be away.
  const isPredictable = view.has.pace && [...view.real_users.keys()].every((site) => sites.has(site));
  const left = isPredictable ? timeLeft(view, now).run : null;
  if (left === null) return `${started}.`;
  return `${started}, and has ${view.has_stop_rule ? 'at most ' : ''}${about(left)} to go.`;
}

/** Say that training has not helped, if the base model is the best both for the choice and on all test examples. */
function shortfallOfTraining(view: RunView): string {
  if (!hasBestRound(view.has) || !scoredRounds(view).some(({ round }) => round > 0)) return '';
  const best = bestRound(view);
  return best?.round === 0 && !isOutdone(view, best) ? 'no round is better than the base model' : '';
}

function ending(view: RunView, shortfall: string): Situation {
  const done = roundsDone(view);
  const without = view.has.study ? 'without a result' : 'without a trained model';
  const after = done === 0 ? without : `after ${quantity(done, 'rounds')}`;
  if (view.status === 'failed') {
    return { tone: 'failed', title: `The run failed ${after}`, text: view.reason, step: 'try-again' };
  }
  // A cancelled run leaves a usable model only if each round's model is a result, and not just a solver's iteration.
  const hasModel = done > 0 && !view.has.study && (view.status === 'completed' || view.has.interim_models);
  const step = hasModel ? 'download' : 'try-again';
  // Such a run has no other regular end.
  if (view.status === 'cancelled' && view.has.rounds_on_request && hasModel) {
    return { tone: 'done', title: `The run has ended with model ${newestRound(view)}`, text: view.reason, step };
  }
  if (view.status === 'cancelled') {
    return { tone: 'stopped', title: `The run was cancelled ${after}`, text: view.reason, step };
  }
  const took = formatSeconds(secondsBetween(view.started_at, view.finished_at)!);
  const sentences = [];
  // A fit is complete when it has converged, so its reason would only repeat the title. A study's counts its refusals.
  if (view.reason !== '' && (view.has.interim_models || view.has.study)) sentences.push(asSentence(view.reason));
  // A simulation of devices has its own clock, so its duration is not real time.
  sentences.push(`It took ${took}${view.simulated?.devices ? ' of virtual time' : ''}.`);
  if (view.has_stop_rule && view.base_halves !== null) {
    sentences.push('The result is measured on the test split, which took no part in stopping.');
  }
  const title = `The run is complete ${after}`;
  const text = sentences.join(' ');
  return shortfall
    ? { tone: 'poor', title: `${title}, but ${shortfall}`, text, step }
    : { tone: 'done', title, text, step };
}
