/**
 * The page "Take part", on which this browser tab becomes a training client.
 *
 * The training code loads when the person first presses Start. The client then takes one task after the other, until
 * the person pauses it.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { openRuns } from '../../gateway/api';
import { listedContents } from '../../runs/contents';
import type { Participation } from '../../tab/participation';
import { askToKeepScreenOn } from '../../tab/screen_permission';
import { rememberTraining } from '../../tab/settings';
import { messageOf } from '../../training/engine';
import { useModel } from '../context';
import { useLoaded } from '../loading';
import { Banner, Card, Chip, Link, Problem } from '../parts/elements';
import { FoldingCard } from '../parts/folding_card';
import { Heading } from '../parts/heading';
import { Invitation } from '../parts/invitation';
import { describeClient, TaskPanel } from '../parts/task_panel';
import { isTouched } from '../screen';

export function TrainPage(): JSX.Element {
  const dashboard = useModel();
  const participation = dashboard.tab?.participation ?? null;
  const [loading, setLoading] = useState(false);
  const [problem, setProblem] = useState('');
  const start = async (): Promise<void> => {
    askToKeepScreenOn();
    setLoading(true);
    setProblem('');
    // If an upgrade has replaced the training code, the dashboard reloads and then starts training by itself.
    rememberTraining(true);
    try {
      (await dashboard.tab!.load()).start();
    } catch (error) {
      setProblem(`The training code failed to load: ${messageOf(error)}. Reload the dashboard.`);
    }
    setLoading(false);
    dashboard.drawNow();
  };
  const running = participation?.view.running === true;
  const open = openRuns(dashboard.runsForTabs);
  const isIdle = dashboard.runList !== null && open.length === 0;
  // A run with places leaves its tasks to visitors, so the page only mentions it.
  const visitorRuns = dashboard.runList?.filter((line) => listedContents(line).places) ?? [];
  // The panel shows the latest task whose data have loaded, also while the next one is downloading.
  const shownTask = participation?.view.shown ?? null;
  const hasSentOwn = participation !== null && participation.view.ownDone > 0 && !participation.view.ownProblem;
  const usesOwnExamples = hasSentOwn && open.some((run) => run === dashboard.own.run);
  const consent = useConsent();
  return (
    <>
      <Heading title="Take part in training">
        {participation !== null && <Chip kind={participation.state}>{participation.state}</Chip>}
      </Heading>
      <div class="card tools take-part">
        <p>
          {usesOwnExamples
            ? 'This device trains a shared model on your own examples, too, and sends back what it has learned.'
            : 'This device trains a shared model on examples from the server, and sends back what it has learned.'}
        </p>
        {running ? (
          <button id="pause" type="button" class="quiet" onClick={() => participation.pause()}>
            Pause
          </button>
        ) : (
          <button id="start" type="button" disabled={loading || dashboard.tab === null} onClick={() => void start()}>
            {participation === null || participation.state === 'idle' ? 'Start training' : 'Continue'}
          </button>
        )}
      </div>
      <Banner id="crashed" role="alert">
        {crashNotice(participation?.crashed ?? [])}
      </Banner>
      <Banner id="problem" role="alert">
        {problem || (participation?.view.problem ?? '')}
      </Banner>
      {/* Warn on a phone or tablet (`isTouched`) whose browser cannot keep the screen on. */}
      {running && participation.screen.problem !== '' && isTouched() && (
        <p class="lead" id="screen">
          Keep the screen on: a locked phone stops training. {participation.screen.problem}
        </p>
      )}
      <div class="columns wide-first">
        <div>
          {shownTask !== null && <TaskPanel view={participation!.view} held={shownTask} isIdle={isIdle} />}
          {shownTask === null && running && (
            <Card title="This tab" id="client">
              <p class="phase">{describeClient(participation.view, isIdle)}</p>
            </Card>
          )}
          {consent}
          {openRuns(visitorRuns).map((run) => (
            <p key={run} class="lead">
              {dashboard.may('results') ? <Link to={{ view: 'run', run }}>{run}</Link> : run} learns from visitors, who
              take part through a link of their own.
            </p>
          ))}
        </div>
        <div>
          <HowItWorks />
          {dashboard.tab !== null && <OwnExamplesLink />}
          {dashboard.mayManage && (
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

function crashNotice(engines: readonly string[]): string {
  if (engines.length === 0) return '';
  const avoided = engines.length === 1 ? 'that engine' : 'these engines';
  return `This page has crashed while it computed with ${engines.join(' and ')}, so this tab avoids ${avoided}. A new tab tries again.`;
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
