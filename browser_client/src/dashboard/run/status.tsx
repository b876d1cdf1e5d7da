/** The top of a run's page, which says whether the run works and offers the next step. situation.ts decides on both. */
import type { ComponentChildren, JSX } from 'preact';
import { comparisonOf, shortfallOf } from '../../runs/comparison';
import { hasForm } from '../../runs/contents';
import { endedRound, roundsDone } from '../../runs/run_view';
import { useModel, useRunName } from '../context';
import { asSentence, capital, quantity, runTime } from '../format';
import type { OpenRun } from '../model';
import { isFault } from '../obstacles';
import { ModelDownload } from '../parts/downloads';
import { Chip, ExternalText, Link, Problem } from '../parts/elements';
import { Heading } from '../parts/heading';
import { EndRun, ManageRun } from '../parts/manage_run';
import { MaskedChip } from '../parts/privacy';
import { Remedy } from '../parts/remedy';
import { ReplayButton } from '../parts/scrubber';
import { useConnections } from '../parts/site_connections';
import { wordingOf } from '../wording';
import { useCommands } from './command';
import { type Situation, situationOf } from './situation';
import { TryLink } from './try_link';

/** `children` stand between the heading and the status. */
export function RunStatus({ run, children }: { run: OpenRun; children?: ComponentChildren }): JSX.Element {
  const dashboard = useModel();
  const name = useRunName();
  const { view, isLive } = run.playback;
  // A recording or a replay shows the past, in which nobody can act.
  const isNow = run.feed !== null && isLive;
  const presence = {
    now: isNow ? dashboard.now() : Date.parse(view.last_at!),
    devices: isNow ? (dashboard.clients?.length ?? null) : null,
    sites: useConnections(run),
    obstacles: isNow ? dashboard.obstaclesOf(view.run) : [],
  };
  const shortfall = shortfallOf(comparisonOf(run.playback));
  const { tone, title, text, command, step, obstacles = [] } = situationOf(view, presence, shortfall);
  // Find the round whose failure has ended the run.
  const failed = [...view.rounds.values()].find((round) => round.failed && !round.isDropped);
  const needsDevice = step === 'add-device';
  const status = needsDevice ? 'waiting' : view.status;
  // The page that tries a model supports only runs whose examples are on the server, which `has.labels` tells.
  const canBeTried = view.has.labels && (tone === 'working' || view.finished_at !== null) && tone !== 'failed';
  return (
    <>
      <RunHeading run={run} status={obstacles.some(isFault) ? 'held up' : status} isPoor={tone === 'poor'} />
      {children}
      <section class="card run-status" id="run-status" aria-label="Status" data-state={tone}>
        <div id={view.finished_at === null ? undefined : 'ended'}>
          <h2>{title}</h2>
          {obstacles.map((obstacle) => (
            <p class="lead" key={obstacle.problem}>
              {capital(obstacle.problem) !== title && <b>{asSentence(obstacle.problem)} </b>}
              <Remedy obstacle={obstacle} />
            </p>
          ))}
          {obstacles.length === 0 && (
            <p class="lead">
              <ExternalText>{text}</ExternalText> {command && <code>{command}</code>}
              {needsDevice && isNow && (
                <>
                  In a terminal: <code>fedbus client --native 1</code>
                </>
              )}
              {failed && !dashboard.mayNot('activity') && (
                <Link to={{ view: 'round', run: name, round: failed.round }}>Details of round {failed.round}</Link>
              )}
            </p>
          )}
        </div>
        {isNow && (
          <div class="tools">
            {canBeTried && dashboard.may('inputs') && <TryLink run={run} />}
            <NextStep run={run} step={step} />
          </div>
        )}
      </section>
    </>
  );
}

/** Show the run's name, its chips and its menu. */
function RunHeading({ run, status, isPoor }: { run: OpenRun; status: string; isPoor: boolean }): JSX.Element {
  const name = useRunName();
  const dashboard = useModel();
  const { view, isLive } = run.playback;
  return (
    <Heading title={view.run}>
      <Chip kind={isPoor ? 'poor' : status}>{wordingOf(view.has).status(status)}</Chip>
      {view.simulated !== null && <Chip kind="simulated">simulated</Chip>}
      {view.has.masks && <MaskedChip />}
      {view.attack !== null && (
        <Chip kind="attack">
          <ExternalText>{view.attack}</ExternalText> by {quantity(view.attackers.size, 'users')}
        </Chip>
      )}
      {!isLive && <Chip kind="past">as it was at {runTime(view.last_at!, view.started_at!)}</Chip>}
      {run.feed === null && dashboard.api !== null && <Chip kind="file">from a file</Chip>}
      <span class="actions run-menu">
        <Link to={{ view: 'events', run: name, filter: '', sequence: null }}>Events</Link>
        <ReplayButton playback={run.playback} />
        <Link to={{ view: 'settings', run: name }}>Settings</Link>
        {run.feed !== null && isLive && <ManageRun run={run} />}
      </span>
    </Heading>
  );
}

/** Show the button for the suggested next step, if the token allows that step. */
function NextStep({ run, step }: { run: OpenRun; step: Situation['step'] }): ComponentChildren {
  const dashboard = useModel();
  const { view } = run.playback;
  switch (step) {
    case 'add-device':
      return (
        dashboard.may('tasks') && (
          <Link class="button" to={{ view: 'train' }}>
            {dashboard.tab?.participation?.view.paused ? 'Continue in this tab' : 'Train in this tab'}
          </Link>
        )
      );
    case 'start':
      return <StartButton run={run} round={1} label="Start now" />;
    case 'next-round':
    case 'await-owners':
      return <ModelTools run={run} offersNext={step === 'next-round'} />;
    case 'embed':
      return dashboard.may('administration') && <Jump to="embed">Get the code</Jump>;
    case 'see-rounds':
      return dashboard.may('activity') && <Jump to="rounds">Review the rounds</Jump>;
    case 'see-sites':
      return dashboard.may('activity') && <Jump to="sites">Show the sites</Jump>;
    case 'see-helpers':
      return <Jump to="privacy">Show the helpers</Jump>;
    case 'download':
      return <ModelDownload run={run} />;
    case 'try-again':
      if (!dashboard.mayManage || !hasForm(view.has)) return null;
      return (
        <Link class="button" to={{ view: 'new', like: view.run, data: '' }}>
          Start again
        </Link>
      );
    case undefined:
      return null;
  }
}

/** The buttons of an open run with unlabelled photos. All stay in their places while models come and go. */
function ModelTools({ run, offersNext }: { run: OpenRun; offersNext: boolean }): JSX.Element {
  const { view } = run.playback;
  const { isAllowed } = useCommands(run);
  const round = endedRound(view) + 1;
  const hasModel = roundsDone(view) > 0;
  const showsNext = offersNext || (hasModel && isAllowed);
  return (
    <>
      {showsNext && <StartButton key={round} run={run} round={round} label="Make the next model" isOff={!offersNext} />}
      {hasModel && <ModelDownload run={run} />}
      <EndRun run={run} />
    </>
  );
}

/** The request names its round, so that a second click does not start another. */
function StartButton(props: { run: OpenRun; round: number; label: string; isOff?: boolean }): JSX.Element {
  const { run, round, label, isOff = false } = props;
  const { isAllowed, isBusy, response, send } = useCommands(run);
  if (!isAllowed) return <code>fedbus round start {run.playback.run}</code>;
  // A round can end between the clicks of a double click, so that the second one meets the next round's button.
  const start = ({ detail: clicks }: MouseEvent): void => {
    if (clicks < 2) void send('rounds', { round });
  };
  return (
    <>
      <button type="button" disabled={isBusy || isOff} onClick={start}>
        {label}
      </button>
      {response?.isError && <Problem>{response.text}</Problem>}
    </>
  );
}

/** A button that moves to the card with this id. A link to `#id` would replace the route, which is in the fragment. */
function Jump({ to, children }: { to: string; children: string }): JSX.Element {
  const jump = (): void => {
    const card = document.getElementById(to);
    if (card === null) return;
    if (card instanceof HTMLDetailsElement) card.open = true;
    card.tabIndex = -1;
    card.focus({ preventScroll: true });
    card.scrollIntoView();
  };
  return (
    <button type="button" onClick={jump}>
      {children}
    </button>
  );
}
