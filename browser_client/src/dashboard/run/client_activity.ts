/** Says what a client of a run is doing, as in "user-014: training". */
import type { RunClient, RunView } from '../../runs/run_view';

const ACTIVITIES: ReadonlyMap<string, string> = new Map([
  ['predict', 'predicting'],
  ['train', 'training'],
  ['upload', 'uploading'],
]);

/**
 * Describe the task that a client works on, or return an empty text. A client's last progress report is kept until the
 * round ends, so the task itself must show that this client still works on it.
 */
export function currentTask(view: RunView, { client, progress }: RunClient): string {
  const task = progress && view.rounds.get(progress.round)?.tasks.get(progress.user);
  if (!task || task.state !== 'working' || task.client !== client || view.finished_at !== null) return '';
  return `${task.user}: ${ACTIVITIES.get(progress.phase) ?? progress.phase}`;
}
