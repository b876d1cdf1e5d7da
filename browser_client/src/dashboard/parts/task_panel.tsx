/** Shows what this tab is doing as a training client. */
import type { JSX } from 'preact';
import type { ActiveTask, ClientView } from '../../gateway/client';
import { traitsOf } from '../../runs/contents';
import { byteSize, percent, toDecimals } from '../format';
import { Bar, Card, Figure } from './elements';
import { Gallery } from './gallery';

/**
 * Show the progress and the examples of the task `held`, whose contents must have loaded. `view` is the state of the
 * whole client, and `isIdle` means that there is no active run.
 */
export function TaskPanel(props: { view: ClientView; held: ActiveTask; isIdle: boolean }): JSX.Element {
  const { view, held, isIdle } = props;
  const { progress } = held;
  const { exhibit, tokenizer, classes, select, kind, own: isOwn } = held.contents!;
  const share = held.stage === 'uploading' ? 1 : (progress?.share ?? 0);
  const total = view.uploads.reduce((sum, upload) => sum + upload.size, 0);
  const sent = view.uploads.reduce((sum, upload) => sum + upload.acknowledged, 0);
  // The person's own examples replace those of the task's user, so the task's labels do not apply to them.
  const labels = isOwn ? [] : held.task.labels;
  const selected = select === 'all' ? 'all labelled examples' : 'the misclassified examples';
  return (
    <Card title={isOwn ? 'Your own examples' : `${held.task.user}, round ${held.task.round}`} id="client">
      <p class="phase">{describeClient(view, isIdle)}</p>
      <Bar label="Progress of the task" share={share} />
      <dl class="figures small">
        <Figure value={String(view.done)} label={view.done === 1 ? 'task completed' : 'tasks completed'} />
        <Figure value={String(progress?.trained_images ?? 0)} label="training examples in this task" />
        <Figure value={toDecimals(progress?.loss ?? null, 3)} label="loss" />
        <Figure
          value={total === 0 ? '–' : percent(sent / total)}
          label={total === 0 ? 'no upload in progress' : `of ${byteSize(total)} uploaded`}
        />
      </dl>
      <Gallery
        run={held.task.run}
        user={held.task.user}
        exhibit={exhibit}
        tokenizer={tokenizer}
        classes={classes}
        labels={labels}
        predictions={held.predictions}
        hasClasses={traitsOf(kind).classes}
      />
      <p class="lead">
        {isOwn
          ? 'The tab trains on the examples that you have added. They stay in this browser.'
          : `Each example shows its label and the model's prediction. The tab trains on ${selected}.`}
      </p>
    </Card>
  );
}

/** Describe what the client is doing. `isIdle` means that there is no active run. */
export function describeClient(view: ClientView, isIdle: boolean): string {
  // `current` is the task in training. A pause clears `running` at once, but the client still finishes that task.
  const { current, running, connection, download, speedReason } = view;
  const isPausing = current !== null && !running;
  if (isPausing) return `${activityOf(current, download)} Then the tab pauses.`;
  if (current !== null || download !== null) return activityOf(current, download);
  if (!running) return 'Paused. The tab takes no new tasks.';
  // `speedReason` describes the measured speed, and is empty until the measurement is done.
  if (speedReason === '') return 'Loading the training engine and measuring its speed.';
  if (connection !== 'open') return 'Connecting to the gateway.';
  return isIdle
    ? 'There is no active run for this tab. It trains as soon as the next one starts.'
    : 'Waiting for a task.';
}

/** Describe the stage of a task. It downloads its contents, predicts, and then trains and reports progress. */
function activityOf(task: ActiveTask | null, download: ClientView['download']): string {
  if (download !== null) return `Downloading: ${byteSize(download.loaded)} of ${byteSize(download.size)}.`;
  if (task === null) return '';
  if (task.contents === null) return `Downloading the task of ${task.task.user}.`;
  const { exhibit, kind, select } = task.contents;
  const hasClasses = traitsOf(kind).classes;
  if (task.progress === null) return hasClasses ? 'Predicting the classes.' : 'Estimating the labels.';
  // An estimated number is neither right nor wrong.
  if (!hasClasses) return 'Training on all examples.';
  // `exhibit.type` is the noun for the examples, such as "rows".
  const { mismatched_images, images_seen } = task.progress;
  const misclassified = `${mismatched_images} of ${images_seen} ${exhibit.type}`;
  if (select === 'all') return `Training on all examples. The model misclassified ${misclassified}.`;
  return `Training on the ${misclassified} that the model misclassified.`;
}
