/** Names the state in which pages show a user's task in a round. It is finer than `TaskState`. */
import { expectedExamples } from '../runs/processed_examples';
import { isCounted, isReplaced, type RoundView, type TaskView } from '../runs/round_view';
import type { RunView } from '../runs/run_view';
import type { RunStart } from '../runs/settings_table';
import { EXCUSED } from '../schemas/generated/events';
import { quantity } from './format';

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
  replaced: 'a later update of the same visitor contains these labels',
  assigned: 'has a task, and no update yet',
  predicting: "a client predicts labels for the user's examples",
  training: "a client trains on the user's examples",
  uploaded: 'the update has arrived',
  accepted: 'the update is part of the new model',
  rejected: 'the update was rejected',
  stale: 'the update arrived too late',
  excused: 'the round went on without it',
};

/**
 * One user in the grid. `share` estimates the finished fraction of its training, from 0 to 1. `isHostile` marks an
 * attacker that the run simulates.
 */
export interface Cell {
  readonly user: string;
  readonly state: UserState;
  readonly share: number;
  readonly client: string;
  readonly isHostile: boolean;
}

/** Return a cell for each user with a task in `round`, or for every user of the run while there are no tasks. */
export function userCells(view: RunView, round: RoundView | null, start: RunStart | null): readonly Cell[] {
  if (round !== null) {
    const cells = cellsOfTasks(view, round, start);
    // Once a round has tasks, leave out the users that it did not select. Their cells would seem to wait for a task.
    if (cells.length > 0) return cells;
  }
  // Users wait for labels only if their examples are on the server.
  return view.has.labels ? cellsOfLabelling(view) : [];
}

function cellsOfTasks(view: RunView, round: RoundView, start: RunStart | null): Cell[] {
  const expectedTotalOf = expectedExamples(start);
  const reports = [...view.clients.values()].flatMap(({ progress }) => progress ?? []);
  const progressByUser = new Map(reports.map((progress) => [progress.user, progress]));
  const cells: Cell[] = [];
  for (const task of round.tasks.values()) {
    const progress = task.state === 'working' ? progressByUser.get(task.user) : undefined;
    const share =
      progress === undefined ? 0 : Math.min(1, progress.trained_images / Math.max(1, expectedTotalOf(progress)));
    // After the run has ended, no client works on its tasks.
    const isAbandoned = task.state === 'working' && view.finished_at !== null;
    const state = isAbandoned ? 'assigned' : stateOf(task, round, progress?.phase);
    // A visitor who has filled several places gets one cell, for their latest update.
    if (state === 'replaced') continue;
    cells.push({ user: task.user, state, share, client: task.client, isHostile: view.attackers.has(task.user) });
  }
  return cells;
}

/** Return the cells for the time before the first tasks, in which the server labels each user's examples. */
function cellsOfLabelling(view: RunView): Cell[] {
  const cells: Cell[] = [];
  const idle = { share: 0, client: '' };
  for (const user of view.labelled.keys()) {
    cells.push({ user, state: 'labelled', ...idle, isHostile: view.attackers.has(user) });
  }
  // Events name a user only once it has labels.
  while (cells.length < view.users) {
    cells.push({ user: '', state: 'waiting', ...idle, isHostile: false });
  }
  return cells;
}

/** Return the state to show for a task. `phase` is that of its client's latest progress. */
export function stateOf(task: TaskView, round?: RoundView, phase?: string): UserState {
  const { state, code } = task;
  if (round && isReplaced(round, task)) return 'replaced';
  // A place also counts as free if a visitor began it, but sent no update before the round ended.
  const isUntaken = state === 'assigned' || (state === 'working' && round?.ended);
  if (round?.has.places && isUntaken) return 'free';
  // Even the valid updates of a dropped round are in no model.
  if (round?.isDropped && isCounted(task)) return 'dropped';
  // Events record an excuse as a rejection with this code.
  if (code === EXCUSED) return 'excused';
  if (state === 'working') return phase === 'predict' ? 'predicting' : 'training';
  return state === 'submitted' ? 'uploaded' : state;
}

/** Describe an update that was trained from an older model, as in asynchronous runs. Empty for any other one. */
export const ageOf = ({ staleness }: TaskView): string => (staleness > 0 ? `${quantity(staleness, 'models')} old` : '');
