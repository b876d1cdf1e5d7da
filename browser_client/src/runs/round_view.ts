/**
 * Derives the state of one round from its events.
 *
 * A round assigns a task to each selected user, collects their updates until it closes, and then gets a model and a
 * score. In a protected run, each helper first checks the seals, and then sends the sum of its masks.
 *
 * In an asynchronous run, a round does not wait for slow tasks, whose "late" updates count in a later round.
 *
 * Mirrors fedbus/runs/views/round.py, and agents/core/rounds/state.py for the rules on which updates count.
 */
import { NO_FAULT } from '../schemas/generated/constants';
import {
  EXCUSED,
  type Halves,
  type HeadCounts,
  type Progress,
  type RoundPrivacy,
  type Score,
  SURVIVED_FAILURES,
} from '../schemas/generated/events';
import { BEFORE_START, hasUserPredictions, type RunContents } from './contents';
import type { DataOf, RoundEvent } from './entry';

/**
 * A task goes from `assigned` to `working` when a client reports progress, to `submitted` with its update, and to
 * `accepted` when the round closes. It is `stale` if the update came after the round's end, or was trained from another
 * model. If the gateway has `rejected` an upload, a client can try again, and the task goes on from `working`.
 */
export type TaskState = 'assigned' | 'working' | 'submitted' | 'accepted' | 'rejected' | 'stale';
/**
 * An `asked` round is requested but not planned. An `open` one accepts updates. A `closed` one waits for its model, and
 * a `published` one for the evaluation of this model.
 */
export type Phase = 'asked' | 'open' | 'closed' | 'failed' | 'published' | 'evaluated';

/** One user's task. The fields from `examples` on are filled when its update is submitted. */
export interface TaskView {
  readonly user: string;
  state: TaskState;
  client: string;
  assigned_at: string | null;
  submitted_at: string | null;
  /** Time, code and reason of the latest rejection. They stay while a client tries again. */
  refused_at: string | null;
  code: string | null;
  reason: string;
  /** Numbers of the user's examples: all of them, the misclassified ones, and those that were trained on. */
  examples: number;
  mismatched_examples: number;
  trained_examples: number;
  predict_s: number;
  train_s: number;
  /** L2 norm of the update, if the gateway measured it. */
  norm: number | null;
  /** Number of rounds between that of the task and the one whose model has the update. */
  staleness: number;
}

/** One round. Its numbers of examples are sums over the updates that count for its model. */
export interface RoundView {
  readonly round: number;
  started_at: string | null;
  /** When the last labels arrived, if the round had to wait for them. */
  labelled_at: string | null;
  planned_at: string | null;
  /** The times at which the deadline was extended. */
  readonly extended_at: string[];
  ended_at: string | null;
  published_at: string | null;
  evaluated_at: string | null;
  /** The number of expected updates, and the number that is enough to close the round. */
  users: number;
  quorum: number;
  /** The digest of the model from which the round starts. */
  base_model: string | null;
  learning_rate: number | null;
  /** Number of tasks in each state. */
  readonly counts: Record<TaskState, number>;
  /**
   * Number of submitted updates that do not count. Unlike `rejections`, it includes stale and duplicate ones, but no
   * uploads that the gateway has turned away. It is unrelated to the rejection code `refused`.
   */
  refused: number;
  /** Number of `update.rejected` events, except those that are not the client's fault: `stale` and `duplicate`. */
  rejections: number;
  /** Time of the latest update that counted when it arrived. */
  counted_at: string | null;
  mismatched_examples: number;
  trained_examples: number;
  /** Labelled examples that clients predicted with the round's base model, without those of hostile users. */
  compared_examples: number;
  /** Those whose prediction is their label. */
  agreeing_examples: number;
  /** Why the round closed or failed. Empty until then. */
  ended: string;
  failed: boolean;
  /** Whether the run goes on although this round has failed. */
  isDropped: boolean;
  /** Number of users without an update when the round closed. */
  missing: number | null;
  /** What the new model rests on, if it is solved from class sums. That includes the sums of earlier rounds. */
  head: HeadCounts | null;
  /** The digest of the round's new model, and below its score. */
  model: string | null;
  score: Score | null;
  halves: Halves | null;
  /** The event with these scores. */
  evaluation: DataOf<'fedbus.model.evaluated'> | null;
  /** By user, in the order of assignment. */
  readonly tasks: Map<string, TaskView>;
  /** The sequence of each user's update. */
  readonly sequences: Map<string, number>;
  /** Users whose updates no longer count in this round, because one was rejected for good. */
  readonly excluded: Set<string>;
  /** Whether late updates count in the next round, as in all but the last round of an asynchronous run. */
  readonly leavesLate: boolean;
  /** The users that the run simulates as attackers. */
  readonly hostile: ReadonlySet<string>;
  readonly has: RunContents;
  /** Each user's share of `compared_examples`, so that it can be subtracted if the update stops counting. */
  readonly compared: Map<string, number>;
  /** When the round closed. It can still fail after that, which changes `ended_at`. */
  closed_at: string | null;
  /** When each helper checked the seals, and when it sent its sum of masks. */
  readonly checked_at: Map<string, string>;
  readonly summed_at: Map<string, string>;
  /** L2 norm to which the clients of a protected run scale updates down. */
  clip_norm: number | null;
  /** The ε so far and the users' noisy means, once a protected round has its model. */
  privacy: RoundPrivacy | null;
}

export function newRoundView(
  round: number,
  leavesLate = false,
  hostile: ReadonlySet<string> = new Set(),
  has: RunContents = BEFORE_START,
): RoundView {
  return {
    round,
    started_at: null,
    labelled_at: null,
    planned_at: null,
    extended_at: [],
    ended_at: null,
    published_at: null,
    evaluated_at: null,
    users: 0,
    quorum: 0,
    base_model: null,
    learning_rate: null,
    counts: { assigned: 0, working: 0, submitted: 0, accepted: 0, rejected: 0, stale: 0 },
    refused: 0,
    rejections: 0,
    counted_at: null,
    mismatched_examples: 0,
    trained_examples: 0,
    compared_examples: 0,
    agreeing_examples: 0,
    ended: '',
    failed: false,
    isDropped: false,
    missing: null,
    head: null,
    model: null,
    score: null,
    halves: null,
    evaluation: null,
    tasks: new Map(),
    sequences: new Map(),
    excluded: new Set(),
    leavesLate,
    hostile,
    has,
    compared: new Map(),
    closed_at: null,
    checked_at: new Map(),
    summed_at: new Map(),
    clip_norm: null,
    privacy: null,
  };
}

export function phaseOf(view: RoundView): Phase {
  if (view.failed) return 'failed';
  if (view.evaluated_at !== null) return 'evaluated';
  if (view.model !== null) return 'published';
  if (view.ended_at !== null) return 'closed';
  return view.planned_at !== null ? 'open' : 'asked';
}

/** Return the helpers that a closed round waits for: first for their checks of the seals, and then for their sums. */
export function awaitedHelpers(view: RoundView): readonly string[] {
  const replied = view.checked_at.size < view.has.helpers.length ? view.checked_at : view.summed_at;
  return phaseOf(view) === 'closed' ? view.has.helpers.filter((name) => !replied.has(name)) : [];
}

/** Return the number of updates that count so far. A client that has filled several places counts once. */
export function countedUpdates({ counts, has, tasks }: RoundView): number {
  if (!has.places) return counts.submitted + counts.accepted;
  const clients = [...tasks.values()].filter(isCounted).map(({ client }) => client);
  return new Set(clients).size;
}

/** Return true if the task's client has filled a later place of this round, whose update then replaces this one. */
export function isReplaced({ has, tasks, sequences }: RoundView, task: TaskView): boolean {
  if (!has.places || !isCounted(task)) return false;
  const isLater = (other: TaskView): boolean => sequences.get(other.user)! > sequences.get(task.user)!;
  return [...tasks.values()].some((other) => other.client === task.client && isCounted(other) && isLater(other));
}

/** Return the share of the users' labelled examples whose label the base model predicted, once the round has closed. */
export function baseAgreement({ missing, compared_examples, agreeing_examples }: RoundView): number | null {
  // Only `round.closed` sets `missing`.
  const hasClosed = missing !== null;
  return hasClosed && compared_examples !== 0 ? agreeing_examples / compared_examples : null;
}

/** Return true if the task has an update that counts towards the round's model. */
export function isCounted(task: TaskView): boolean {
  return task.state === 'submitted' || task.state === 'accepted';
}

/**
 * Return the tasks with a rejected update, even if a later one was accepted. Rejections that are nobody's fault do not
 * count: `stale`, `duplicate`, and that of a site which the round has stopped waiting for (`EXCUSED`).
 */
export function rejectedTasks(view: RoundView): readonly TaskView[] {
  if (view.rejections === 0 && view.refused === 0) return [];
  return [...view.tasks.values()].filter(({ code }) => code !== null && code !== EXCUSED && !NO_FAULT.includes(code));
}

/** Apply one event of this round, or an update of an earlier one that `RoundRouter` delivers to it. */
export function foldRound(view: RoundView, event: RoundEvent, sequence: number, time: string): void {
  switch (event.type) {
    case 'fedbus.round.started':
      view.started_at ??= time;
      break;
    case 'fedbus.round.planned': {
      if (view.planned_at !== null) break;
      const { quorum, learning_rate, base_model } = event.data;
      // In an asynchronous run, `carried` counts the open tasks of earlier rounds, whose updates can count in this one.
      const users = event.data.users + event.data.carried;
      Object.assign(view, { users, quorum, learning_rate, base_model: base_model.sha256, planned_at: time });
      view.clip_norm = event.data.protection?.clip_norm ?? null;
      break;
    }
    case 'fedbus.task.assigned':
      taskOf(view, event.data.user).assigned_at ??= time;
      break;
    case 'fedbus.task.dropped':
      // `round.planned` has counted a user who then got no labels. The round needs the updates of all others.
      view.users -= 1;
      view.quorum = view.users;
      break;
    case 'fedbus.update.submitted':
      applySubmitted(view, event.data, sequence, time);
      break;
    case 'fedbus.update.rejected':
      applyRejected(view, event.data, time);
      break;
    case 'fedbus.round.extended':
      // The deadline was postponed. Extensions are numbered from 1, so a repeated event is ignored.
      if (isOpen(view) && event.data.extension === view.extended_at.length + 1) view.extended_at.push(time);
      break;
    case 'fedbus.round.closed':
      if (isOpen(view)) applyClosed(view, event.data, time);
      break;
    case 'fedbus.seals.checked':
      // A helper has tried to decrypt the seeds of all masks. Only its first report counts.
      if (view.checked_at.size < view.has.helpers.length && awaitedHelpers(view).includes(event.data.helper)) {
        applyChecked(view, event.data, time);
      }
      break;
    case 'fedbus.masks.summed':
      // A helper has sent its sum of masks. That counts once, and only after all helpers have checked the seals.
      if (view.checked_at.size === view.has.helpers.length && awaitedHelpers(view).includes(event.data.helper)) {
        view.summed_at.set(event.data.helper, time);
      }
      break;
    case 'fedbus.round.failed':
      if (view.failed || view.model !== null) break;
      // After a round has closed, it fails only with a code: its strategy or a helper failed, or an object was lost.
      if (view.ended_at !== null && !event.data.code) break;
      Object.assign(view, { failed: true, ended: event.data.reason, ended_at: time });
      // A single user can cause some failures, so runs that stay open for long go on after those.
      view.isDropped =
        (view.has.places || view.has.rounds_on_request) && SURVIVED_FAILURES.some((code) => code === event.data.code);
      break;
    case 'fedbus.model.published':
      // The updates were combined into a new model. A round gets either one model or one failure.
      if (view.failed || view.model !== null) break;
      Object.assign(view, { model: event.data.model.sha256, privacy: event.data.privacy, published_at: time });
      view.head = event.data.head;
      rejectOutliers(view, event.data, time);
      break;
    case 'fedbus.model.evaluated':
      if (view.evaluation !== null) break;
      Object.assign(view, { evaluation: event.data, evaluated_at: time });
      if (event.data.side_by_side.length > 0) break;
      // An evaluation scores two models: the run's first one, and as `updated` this round's.
      Object.assign(view, { score: event.data.updated, halves: event.data.updated_halves });
      break;
  }
}

/** Apply live progress. Returns false if its task is already done or the round has closed. */
export function foldRoundProgress(view: RoundView, progress: Progress): boolean {
  const task = view.tasks.get(progress.user);
  if (task === undefined || task.submitted_at !== null) return false;
  if (!isOpen(view) && !view.leavesLate) return false;
  changeState(view, task, 'working');
  task.client = progress.client;
  return true;
}

/** Return true while the round accepts updates. */
function isOpen(view: RoundView): boolean {
  return view.planned_at !== null && view.ended_at === null;
}

function newTask(user: string): TaskView {
  return {
    user,
    state: 'assigned',
    client: '',
    assigned_at: null,
    submitted_at: null,
    refused_at: null,
    code: null,
    reason: '',
    examples: 0,
    mismatched_examples: 0,
    trained_examples: 0,
    predict_s: 0,
    train_s: 0,
    norm: null,
    staleness: 0,
  };
}

/** Return a user's task, and add it to the round if it is new. */
function taskOf(view: RoundView, user: string): TaskView {
  let task = view.tasks.get(user);
  if (task === undefined) {
    task = newTask(user);
    view.tasks.set(user, task);
    view.counts.assigned += 1;
  }
  return task;
}

/** Record an update in its task, and count it for the round or reject it. */
function applySubmitted(
  view: RoundView,
  data: DataOf<'fedbus.update.submitted'>,
  sequence: number,
  time: string,
): void {
  const { user, client, metrics, norm } = data;
  const staleness = view.round - data.round;
  // Do not record a late update that does not count, because the user can have a newer task in this round.
  if (staleness > 0 && !acceptsLateUpdate(view, user)) return;
  const rejection = staleness > 0 ? null : rejectionOf(view, user, data.base_model);
  const task = taskOf(view, user);
  if (rejection !== null) {
    view.refused += 1;
    // Keep the data of the user's earlier update: this one does not replace it.
    if (task.submitted_at !== null) return;
  }
  const { mismatched_images: mismatched_examples, trained_images: trained_examples, predict_s, train_s } = metrics;
  // The list of predictions was replaced by its length when the event was read. That is the number of examples.
  const results = { examples: metrics.predictions, mismatched_examples, trained_examples, predict_s, train_s, norm };
  Object.assign(task, { client, submitted_at: time, staleness, ...results });
  view.sequences.set(user, sequence);
  // The base model's accuracy may count only honest predictions of this round's model on the user's examples. With
  // `own_examples`, the person at the client has used their examples instead.
  const isComparable =
    hasUserPredictions(view.has) && !metrics.own_examples && staleness === 0 && !view.hostile.has(user);
  view.compared.set(user, isComparable ? metrics.examples : 0);
  if (rejection !== null) return reject(view, task, rejection.code, rejection.reason, time);

  view.counted_at = time;
  changeState(view, task, 'submitted');
}

/** Return why a new update does not count, or null if it does. `base` is the model that it was trained from. */
function rejectionOf(view: RoundView, user: string, base: string): { code: string; reason: string } | null {
  const task = view.tasks.get(user);
  if (view.planned_at === null || task === undefined || task.assigned_at === null) {
    return { code: 'unknown_task', reason: 'no such task was assigned in this round' };
  }
  if (isCounted(task) || view.excluded.has(user)) {
    return { code: 'duplicate', reason: "this user's update was submitted before" };
  }
  if (!isOpen(view)) return { code: 'stale', reason: 'the round had ended' };
  if (base !== view.base_model) return { code: 'stale', reason: 'the update was trained from another model' };
  return null;
}

/** Return whether a user's update of an earlier round counts in this one. `RoundRouter` has checked its task. */
function acceptsLateUpdate(view: RoundView, user: string): boolean {
  const task = view.tasks.get(user);
  const hasUpdate = task !== undefined && isCounted(task);
  return !hasUpdate && !view.excluded.has(user) && isOpen(view);
}

/**
 * Apply a rejection. `data.attempt` tells three cases apart:
 *
 * `seq-` and a stream sequence means that the aggregator has rejected that published update. `EXCUSED` means that the
 * round goes on without a site. Any other value names an upload that the gateway has rejected before publishing it.
 */
function applyRejected(view: RoundView, data: DataOf<'fedbus.update.rejected'>, time: string): void {
  const isExcuse = data.attempt === EXCUSED;
  if (!NO_FAULT.includes(data.code) && !isExcuse) view.rejections += 1;
  // The code `refused` means that the gateway has given up the task, because no client could do it.
  const isGivenUp = data.code === 'refused';
  const isLate = data.round !== view.round;
  if (isLate && !view.tasks.has(data.user)) {
    // The task belongs to an earlier round, so do not add it to this one.
    if (isGivenUp && isOpen(view)) view.excluded.add(data.user);
    return;
  }
  const task = taskOf(view, data.user);
  const isFromAggregator = data.attempt.startsWith('seq-');
  if (!isFromAggregator) {
    // Unless the task is given up, another client can still do it.
    if (isGivenUp && isOpen(view) && !isCounted(task)) view.excluded.add(data.user);
    // The rejected upload must not overwrite a submitted update, or the user's newer task in this round.
    if (task.submitted_at !== null || isLate) return;
    task.client = data.client;
    reject(view, task, isExcuse ? EXCUSED : data.code, data.reason, time);
  } else if (data.attempt === `seq-${view.sequences.get(data.user)}`) {
    // The aggregator means the very update that this round has recorded for the user.
    if (isOpen(view) && isCounted(task)) leaveOut(view, task, data.code, data.reason, time);
    // `applyClosed` rejects an outlier without a reason, which this event now supplies.
    else if (task.code === data.code) task.reason ||= data.reason;
  }
}

/**
 * Accept the updates up to the stream sequence `data.through`, except those whose norm is an outlier. Later ones are
 * stale, or left to the next round.
 */
function applyClosed(view: RoundView, data: DataOf<'fedbus.round.closed'>, time: string): void {
  Object.assign(view, { ended: data.reason, missing: data.missing, ended_at: time, closed_at: time });
  const outliers = new Set(data.outliers);
  for (const task of [...view.tasks.values()]) {
    if (!isCounted(task)) continue;
    const sequence = view.sequences.get(task.user)!;
    if (outliers.has(sequence)) leaveOut(view, task, 'norm', '', time);
    else if (sequence <= data.through) changeState(view, task, 'accepted');
    else if (view.leavesLate) postpone(view, task);
    else {
      view.refused += 1;
      reject(view, task, 'stale', 'the round had ended', time);
    }
  }
}

/** Reject the accepted updates that the model leaves out. No `update.rejected` names them. */
function rejectOutliers(view: RoundView, data: DataOf<'fedbus.model.published'>, time: string): void {
  const outliers = new Set(data.outliers);
  for (const task of view.tasks.values()) {
    if (!isCounted(task) || !outliers.has(view.sequences.get(task.user)!)) continue;
    view.rejections += 1;
    leaveOut(view, task, 'norm', 'its L2 norm is too large after the simulated attack', time);
  }
}

/** Reject the updates that a helper leaves out. */
function applyChecked(view: RoundView, data: DataOf<'fedbus.seals.checked'>, time: string): void {
  view.checked_at.set(data.helper, time);
  for (const user of data.bad) {
    const task = view.tasks.get(user);
    if (task === undefined || !isCounted(task)) continue;
    leaveOut(view, task, 'seal', 'a helper cannot open its seal, or its user may not count again', time);
  }
}

/** Reject an update that has counted so far. */
function leaveOut(view: RoundView, task: TaskView, code: string, reason: string, time: string): void {
  view.refused += 1;
  view.excluded.add(task.user);
  reject(view, task, code, reason, time);
}

/** Remove an update that the next round receives. Its task stays, as `assigned`, only if this round has assigned it. */
function postpone(view: RoundView, task: TaskView): void {
  const { user, client, assigned_at, staleness } = task;
  changeState(view, task, 'assigned');
  view.sequences.delete(user);
  view.compared.delete(user);
  if (staleness === 0) {
    view.tasks.set(user, { ...newTask(user), client, assigned_at });
  } else {
    view.tasks.delete(user);
    view.counts.assigned -= 1;
  }
}

function reject(view: RoundView, task: TaskView, code: string, reason: string, time: string): void {
  changeState(view, task, code === 'stale' ? 'stale' : 'rejected');
  Object.assign(task, { code, reason, refused_at: time });
}

/** Change a task's state and update the round's sums. */
function changeState(view: RoundView, task: TaskView, state: TaskState): void {
  const wasCounted = isCounted(task);
  view.counts[task.state] -= 1;
  view.counts[state] += 1;
  task.state = state;
  if (isCounted(task) === wasCounted) return;
  const change = wasCounted ? -1 : 1;
  view.mismatched_examples += change * task.mismatched_examples;
  view.trained_examples += change * task.trained_examples;
  const compared = view.compared.get(task.user) ?? 0;
  if (compared === 0) return;
  view.compared_examples += change * compared;
  view.agreeing_examples += change * (compared - task.mismatched_examples);
}
