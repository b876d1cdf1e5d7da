/**
 * The page "Take part", on which this tab becomes a training client. `participation` is that client, and is null until
 * its code has loaded.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { openRuns } from '../../gateway/api';
import type { ActiveTask, ClientView } from '../../gateway/client';
import { listedContents, traitsOf } from '../../runs/contents';
import type { Participation } from '../../tab/participation';
import { rememberTraining } from '../../tab/settings';
import { messageOf } from '../../training/engine';
import { useModel } from '../context';
import { byteSize, percent, toDecimals } from '../format';
import { useLoaded } from '../loading';
import { Banner, Bar, Card, Chip, Figure, Heading, Link, Problem } from '../parts/elements';
import { FoldingCard } from '../parts/folding_card';
import { Gallery } from '../parts/gallery';
import { Invitation } from '../parts/invitation';
import { isTouched } from '../screen';

export function TrainPage(): JSX.Element {
  const model = useModel();
  const participation = model.tab?.participation ?? null;
  const [loading, setLoading] = useState(false);
  const [problem, setProblem] = useState('');
  const start = async (): Promise<void> => {
    setLoading(true);
    setProblem('');
    // If an upgrade has replaced the training code, the dashboard reloads and then starts training by itself.
    rememberTraining(true);
    try {
      (await model.tab!.load()).start();
    } catch (error) {
      setProblem(`The training code failed to load: ${messageOf(error)}. Reload the dashboard.`);
    }
    setLoading(false);
    model.drawNow();
  };
  const isForbidden = model.me !== null && !model.hasRole('train');
  const running = participation?.view.running === true;
  const open = openRuns(model.runsForTabs);
  const isIdle = model.runList !== null && open.length === 0;
  const withPlaces = model.runList?.filter((line) => listedContents(line).places) ?? [];
  const shown = participation?.view.shown ?? null;
  const consent = useConsent();
  return (
    <>
      <Heading title="Take part in training">
        {participation !== null && <Chip kind={participation.state}>{participation.state}</Chip>}
      </Heading>
      <div class="card tools take-part">
        <p>
          {open.some((run) => run === model.own.run)
            ? 'This device trains a shared model on your own examples, too, and sends back what it has learned.'
            : 'This device trains a shared model on examples from the server, and sends back what it has learned.'}
        </p>
        {running ? (
          <button id="pause" type="button" class="quiet" onClick={() => participation.pause()}>
            Pause
          </button>
        ) : (
          <button
            id="start"
            type="button"
            disabled={loading || isForbidden || model.tab === null}
            onClick={() => void start()}
          >
            {participation === null || participation.state === 'idle' ? 'Start training' : 'Continue'}
          </button>
        )}
      </div>
      {isForbidden && (
        <Banner>
          Your token allows watching runs, but not training. Ask the operator for a training token:{' '}
          <code>fedbus token create --role train</code>
        </Banner>
      )}
      <Banner id="problem" role="alert">
        {problem || (participation?.view.problem ?? '')}
      </Banner>
      {running && participation.screen.problem !== '' && isTouched() && (
        <p class="lead" id="screen">
          Keep the screen on: a locked phone stops training. {participation.screen.problem}
        </p>
      )}
      <div class="columns wide-first">
        <div>
          {shown !== null && <TaskPanel view={participation!.view} held={shown} isIdle={isIdle} />}
          {shown === null && running && (
            <Card title="This tab" id="client">
              <p class="phase">{describeClient(participation.view, isIdle)}</p>
            </Card>
          )}
          {consent}
          {openRuns(withPlaces).map((run) => (
            <p key={run} class="lead">
              <Link to={{ view: 'run', run }}>{run}</Link> learns from visitors, who take part through a link of their
              own.
            </p>
          ))}
        </div>
        <div>
          <HowItWorks />
          {model.tab !== null && <OwnExamplesLink />}
          {model.hasRole('admin') && (
            <FoldingCard title="Invite other devices" id="invite">
              <Invitation />
            </FoldingCard>
          )}
          {participation !== null && <TrainingSetup participation={participation} />}
        </div>
      </div>
    </>
  );
}

/** Load and return the card that explains what leaves the device. */
function useConsent(): JSX.Element {
  const { tab } = useModel();
  const { value, problem } = useLoaded(tab && 'consent', async () => ({ Consent: await tab!.loadConsent() }));
  if (value !== null) return <value.Consent />;
  return <Problem>{problem && `The terms of the runs failed to load: ${problem}. Reload the dashboard.`}</Problem>;
}

const OwnExamplesLink = (): JSX.Element => (
  <Link to={{ view: 'own' }} class="card card-link">
    Use my own examples
  </Link>
);

function HowItWorks(): JSX.Element {
  return (
    <FoldingCard title="How it works" id="steps">
      <ol class="steps">
        <li>The tab downloads the shared model and the examples of one user.</li>
        <li>The model predicts the class of each example.</li>
        <li>The tab trains the model on these examples. For images, it usually uses only the misclassified ones.</li>
        <li>The tab uploads the change of the model's weights. The next model combines the changes from many users.</li>
      </ol>
      <p class="lead">When you start, the tab downloads the training engine once (3 to 7 MB). Close the tab to stop.</p>
    </FoldingCard>
  );
}

/** Show the progress and the examples of one task in this tab. */
export function TaskPanel(props: { view: ClientView; held: ActiveTask; isIdle: boolean }): JSX.Element {
  const { view, held, isIdle } = props;
  const { progress } = held;
  const { exhibit, tokenizer, classes, select, kind, own: isOwn } = held.contents!;
  const share = held.stage === 'uploading' ? 1 : (progress?.share ?? 0);
  const total = view.uploads.reduce((sum, upload) => sum + upload.size, 0);
  const sent = view.uploads.reduce((sum, upload) => sum + upload.acknowledged, 0);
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

function TrainingSetup({ participation }: { participation: Participation }): JSX.Element {
  const { tab, api } = useModel();
  const { engine, engineReason, speedReason } = participation.view;
  const rows: readonly (readonly [string, string])[] = [
    ['client name', tab!.name],
    ['training engine', engine || 'loading'],
    ['reason for this engine', engineReason || '–'],
    ['speed', speedReason || 'being measured'],
    [
      'threads',
      tab!.isolated ? 'chosen by measuring the speed' : '1, because the dashboard is not cross-origin isolated',
    ],
    ['gateway', new URL(api!.base).host],
  ];
  return (
    <FoldingCard title="Training setup" id="facts">
      <table class="settings">
        <tbody>
          {rows.map(([name, value]) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              <td>{value}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </FoldingCard>
  );
}

/** Describe what the client is doing. `isIdle` means that there is no active run. */
export function describeClient(view: ClientView, isIdle: boolean): string {
  const { current, running, connection, download, speedReason } = view;
  const isLast = current !== null && !running;
  if (isLast) return `${activityOf(current, download)} Then the tab pauses.`;
  if (current !== null || download !== null) return activityOf(current, download);
  if (!running) return 'Paused. The tab takes no new tasks.';
  if (speedReason === '') return 'Loading the training engine and measuring its speed.';
  if (connection !== 'open') return 'Connecting to the gateway.';
  return isIdle
    ? 'There is no active run for this tab. It trains as soon as the next one starts.'
    : 'Waiting for a task.';
}

function activityOf(task: ActiveTask | null, download: ClientView['download']): string {
  if (download !== null) return `Downloading: ${byteSize(download.loaded)} of ${byteSize(download.size)}.`;
  if (task === null) return '';
  if (task.contents === null) return `Downloading the task of ${task.task.user}.`;
  const { exhibit, kind, select } = task.contents;
  const hasClasses = traitsOf(kind).classes;
  if (task.progress === null) return hasClasses ? 'Predicting the classes.' : 'Estimating the labels.';
  // An estimated quantity is neither right nor wrong.
  if (!hasClasses) return 'Training on all examples.';
  const { mismatched_images, images_seen } = task.progress;
  const misclassified = `${mismatched_images} of ${images_seen} ${exhibit.type}`;
  if (select === 'all') return `Training on all examples. The model misclassified ${misclassified}.`;
  return `Training on the ${misclassified} that the model misclassified.`;
}
