/** Format numbers, times and sizes for the dashboard, and describe the states of users and runs. */
import { absentHelpers } from '../runs/privacy';
import { awaitedUsers } from '../runs/real_users';
import { awaitedHelpers, countedUpdates, isReplaced, type RoundView, type TaskView } from '../runs/round_view';
import { roundsDone, roundsNeeded, type RunClient, type RunView } from '../runs/run_view';
import { expectedExamples, type RunStart } from '../runs/settings_table';
import type { Pool } from '../runs/visitors';
import { EXCUSED, NO_LAST_ROUND } from '../schemas/generated/events';

/** Shown in place of an unknown value. */
export const NONE = '–';

export const percent = (fraction: number | null, digits = 0): string =>
  fraction === null ? NONE : `${rounded(100 * fraction, digits)}%`;

/** Round halves to the even digit as Python does, so that dashboard and terminal show the same numbers. */
function rounded(value: number, digits: number): string {
  const scaled = value * 10 ** digits;
  const isHalf = Number.isInteger(4 * value) && Math.abs(scaled % 1) === 0.5;
  return (isHalf ? (2 * Math.round(scaled / 2)) / 10 ** digits : value).toFixed(digits);
}

export const toDecimals = (value: number | null, digits: number): string =>
  value === null ? NONE : value.toFixed(digits);

/** Format a number with three significant digits, because it may be far below 1: "0.00002". */
export const toSignificant = (value: number): string => String(Number(value.toPrecision(3)));

/** JavaScript writes smaller numbers with an exponent. */
const SMALLEST_DECIMAL = 0.000001;

/** Explain a learning rate in a sentence, without an exponent. */
export function learningRateText(rate: number): string {
  const size = rate < SMALLEST_DECIMAL ? `almost zero: below ${SMALLEST_DECIMAL}` : toSignificant(rate);
  return `The size of a training step (learning rate) is ${size}.`;
}

/** Format a number with separators of thousands. */
export const counted = (count: number): string => count.toLocaleString('en');

/** Return the form of a noun that fits a count. `nouns` is a plural that ends in "s". */
export const nounFor = (count: number, nouns: string): string => (count === 1 ? nouns.replace(/s$/, '') : nouns);

/** Format a count with its noun: "1 round", "2 rounds". */
export const quantity = (count: number, nouns: string): string => `${counted(count)} ${nounFor(count, nouns)}`;

/** Write a name with a capital, to begin a title. */
export const capital = (name: string): string => name.charAt(0).toUpperCase() + name.slice(1);

/** Write a message of the gateway as a sentence, with a capital and a full stop. */
export const asSentence = (message: string): string => `${capital(message)}${/[.!?]$/.test(message) ? '' : '.'}`;

/** List the first `most` names and the number of omitted ones: "a, b and 3 more". */
export const shortList = (names: readonly string[], most = 12, count = names.length): string =>
  names.slice(0, most).join(', ') + (count > most ? ` and ${counted(count - most)} more` : '');

/** Shared, because creating a DateTimeFormat takes longer than using it. */
const TIME_OF_DAY = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const DAY = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
export const clockTime = (time: string): string => TIME_OF_DAY.format(new Date(time));

/** Format a time of a run that began at `start`. On a later day, it has the date: "23 Dec, 14:03:05". */
export function runTime(time: string, start: string): string {
  const day = DAY.format(new Date(time));
  return day === DAY.format(new Date(start)) ? clockTime(time) : `${day}, ${clockTime(time)}`;
}

/** Format a time with its date and milliseconds: "2026-12-22 14:03:05.123". Like all times, it is in local time. */
export function exactTime(time: string): string {
  const date = new Date(time);
  const local = new Date(date.getTime() - 60_000 * date.getTimezoneOffset());
  return local.toISOString().replace('T', ' ').slice(0, -1);
}

export function byteSize(bytes: number): string {
  if (bytes < 1e3) return quantity(bytes, 'bytes');
  if (bytes >= 1e9) return `${Number((bytes / 1e9).toFixed(1))} GB`;
  return bytes < 1e6 ? `${(bytes / 1e3).toFixed(bytes < 1e4 ? 1 : 0)} kB` : `${(bytes / 1e6).toFixed(1)} MB`;
}

/** Format the completed rounds: "3 / 10". A run that needed fewer than planned has only their number. */
export function roundsText(view: RunView): string {
  const isOpenEnded = view.has.fit || view.rounds_planned === NO_LAST_ROUND;
  if (isOpenEnded || roundsNeeded(view) < view.rounds_planned) return String(roundsDone(view));
  return `${roundsDone(view)} / ${view.rounds_planned}`;
}

/** Name who does a task, in the middle of a sentence. */
export const workerOf = (has: RunView['has']): string =>
  has.labels ? 'a client' : has.visitors ? 'a visitor' : 'the site';

/** Name a round in the middle of a sentence. Round 0 is the base model. */
export const roundName = (round: number): string => (round === 0 ? 'the base model' : `round ${round}`);

export const modelName = (round: number): string => (round === 0 ? roundName(0) : `the model of round ${round}`);

export const roundRange = ({ first, last }: Pick<Pool, 'first' | 'last'>): string =>
  first === last ? `round ${last}` : `rounds ${first} to ${last}`;

/** Say what a score of visitors rests on: "60 new examples in rounds 3 to 4". */
export function poolText({ has }: RunView, pool: Pool): string {
  const masked = `the examples of ${quantity(pool.count, 'masked updates')}`;
  return `${has.user_figures ? quantity(pool.count, 'new examples') : masked} in ${roundRange(pool)}`;
}

/** Name a user for people. In events, the updates of visitors have names such as "place-2-r16". */
export const userName = (user: string): string => user.replace(/^place-(\d+)-r\d+$/, 'Update $1');

/** Put the name of artifacts into words. It ends with the layers that they train: "fashion-vit lora:8". */
export function modelText(name: string): string {
  return name
    .replace(/^suggested /, 'A new model for this data ')
    .replace(/ full$/, ', with all layers trained')
    .replace(/ head$/, ', with its last layer trained')
    .replace(/ lora(:\d+)?$/, ', with small adapters trained');
}

/** Format a change of accuracy, in percentage points, with its sign unless it rounds to zero. */
export function signedPoints(change: number): string {
  const size = rounded(Math.abs(change), 1);
  return Number(size) === 0 ? size : `${change > 0 ? '+' : '−'}${size}`;
}

/** Format two accuracies: "4% → 66%". With the number of examples, count the right ones instead: "0 → 2 of 2". */
export const changeText = (before: number, after: number, examples: number | null): string =>
  examples === null
    ? `${percent(before)} → ${percent(after)}`
    : `${Math.round(before * examples)} → ${Math.round(after * examples)} of ${examples}`;

/** The states of a user in a round, in their usual order. After `rejected`, a later update can still be accepted. */
export const USER_STATES = [
  'waiting',
  'labelled',
  'free',
  'assigned',
  'predicting',
  'training',
  'uploaded',
  'accepted',
  'rejected',
  'stale',
  'excused',
  'dropped',
  'replaced',
] as const;
export type UserState = (typeof USER_STATES)[number];

export const STATE_MEANINGS: Readonly<Record<UserState, string>> = {
  waiting: 'waiting for labels',
  labelled: 'has labels, no task yet',
  free: 'no visitor has sent this update',
  dropped: 'the round ended without a model',
  replaced: 'a later update of the same visitor contains these answers',
  assigned: 'has a task, and no update yet',
  predicting: "a client predicts labels for the user's examples",
  training: "a client trains on the user's examples",
  uploaded: 'the update has arrived',
  accepted: 'the update is part of the new model',
  rejected: 'the update was rejected',
  stale: 'the update arrived too late',
  excused: 'the round went on without it',
};

/** One user in the grid. `share` estimates the finished fraction of its training, from 0 to 1. */
export interface Cell {
  readonly user: string;
  readonly state: UserState;
  readonly share: number;
  readonly client: string;
  readonly isHostile: boolean;
}

/** Return a cell for each user with a task in `round`, or for every user of the run while there are no tasks. */
export function userCells(view: RunView, round: RoundView | null, start: RunStart | null): readonly Cell[] {
  const expected = expectedExamples(start);
  const working = new Map(
    [...view.clients.values()].flatMap(({ progress }) => (progress ? [[progress.user, progress]] : [])),
  );
  const cells: Cell[] = [];
  for (const task of round?.tasks.values() ?? []) {
    const progress = task.state === 'working' ? working.get(task.user) : undefined;
    const share = progress === undefined ? 0 : Math.min(1, progress.trained_images / Math.max(1, expected(progress)));
    // After the run has ended, no client works on its tasks.
    const state =
      task.state === 'working' && view.finished_at !== null ? 'assigned' : stateOf(task, round!, progress?.phase);
    // A visitor has one cell, however often it has answered.
    if (state === 'replaced') continue;
    cells.push({ user: task.user, state, share, client: task.client, isHostile: view.attackers.has(task.user) });
  }
  // Once a round has tasks, leave out the users that it did not select. Their cells would seem to wait for a task.
  if (cells.length === 0 && view.has.labels) {
    const idle = { share: 0, client: '' };
    for (const user of view.labelled.keys()) {
      cells.push({ user, state: 'labelled', ...idle, isHostile: view.attackers.has(user) });
    }
    for (let at = cells.length; at < view.users; at++) {
      cells.push({ user: '', state: 'waiting', ...idle, isHostile: false });
    }
  }
  return cells;
}

const ACTIVITIES: ReadonlyMap<string, string> = new Map([
  ['predict', 'predicting'],
  ['train', 'training'],
  ['upload', 'uploading'],
]);

/** Describe the task that a client works on. Empty if its last one is done: its progress stays until the round ends. */
export function currentTask(view: RunView, { client, progress }: RunClient): string {
  const task = progress && view.rounds.get(progress.round)?.tasks.get(progress.user);
  if (!task || task.state !== 'working' || task.client !== client || view.finished_at !== null) return '';
  return `${task.user}: ${ACTIVITIES.get(progress.phase) ?? progress.phase}`;
}

export function stateOf(task: TaskView, round?: RoundView, phase?: string): UserState {
  const { state, code } = task;
  if (round && isReplaced(round, task)) return 'replaced';
  if (round?.has.visitors && (state === 'assigned' || (state === 'working' && round.ended))) return 'free';
  if (round?.isDropped && (state === 'submitted' || state === 'accepted')) return 'dropped';
  if (code === EXCUSED) return 'excused';
  if (state === 'working') return phase === 'predict' ? 'predicting' : 'training';
  return state === 'submitted' ? 'uploaded' : state;
}

const CLOSE_REASONS: ReadonlyMap<string, string> = new Map([
  ['all', 'all updates arrived'],
  ['quorum', 'enough updates arrived'],
  ['operator', 'an administrator closed it'],
  ['deadline', 'the deadline passed'],
  ['period', 'the period ended'],
]);

/** Explain why a round closed or failed. Events have a code for a closed round, and a sentence for a failed one. */
export const endReason = (reason: string): string => CLOSE_REASONS.get(reason) ?? reason;

/** Describe an update that was trained from an older model, as in asynchronous runs. Empty for any other one. */
export const ageOf = ({ staleness }: TaskView): string => (staleness > 0 ? `${quantity(staleness, 'models')} old` : '');

/** Describe in a few words what the run is doing. */
export function statusText(view: RunView, round: RoundView | null): string {
  if (view.finished_at !== null) return 'ended';
  if (view.status === 'labelling') return 'labelling the examples';
  const helpers = round === null ? absentHelpers(view) : awaitedHelpers(round);
  if (helpers.length > 0) {
    const named = `the ${helpers.length === 1 ? 'helper' : 'helpers'} ${helpers.join(', ')}`;
    return round === null ? `waiting for ${named} to join` : `round ${round.round} waits for ${named}`;
  }
  if (round === null) return view.status === 'waiting' ? 'round 1 has not been started' : 'planning round 1';
  if (round.planned_at === null) return `planning round ${round.round}`;
  if (view.visitors?.choice.taken_out.has(round.round) && round.model === null) return 'taking answers out';
  if (view.has.visitors && round.ended_at === null)
    return `learning from visitors: round ${round.round} has ${countedUpdates(round)} of ${quantity(round.users, 'updates')}`;
  if (view.has.visitors && (round.failed || round.model !== null)) return `round ${round.round} has ended`;
  const awaited = shortList(awaitedUsers(view, round.model === null ? 'update' : 'scores'), 3);
  if (awaited !== '') return `round ${round.round} waits for ${round.model === null ? '' : 'the scores of '}${awaited}`;
  if (round.ended_at === null && view.has.fit) return `collecting the sums of round ${round.round}`;
  if (round.ended_at === null)
    return `training in round ${round.round} of ${view.has_stop_rule ? 'at most ' : ''}${view.rounds_planned}`;
  return round.model === null
    ? `combining the updates of round ${round.round}`
    : `evaluating the model of round ${round.round}`;
}
