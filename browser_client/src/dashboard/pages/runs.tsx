/** The dashboard's first page, which lists the runs of the gateway and of opened recordings. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ClientLine } from '../../gateway/api';
import { listedContents } from '../../runs/contents';
import { MAX_RUNS } from '../compare/by_run';
import { useModel } from '../context';
import { capital, counted, quantity } from '../format';
import { metricOf, sharedName } from '../metric';
import { isMissing, titleOf } from '../model';
import { Card, Chip, ExternalText, FileButton, Link } from '../parts/elements';
import { Heading } from '../parts/heading';
import { Invitation } from '../parts/invitation';
import { MaskedChip } from '../parts/privacy';
import { RunRow } from '../parts/run_row';
import { InvitedSites } from '../parts/site_connections';
import { Table, useFirstRows } from '../parts/tables';
import { newRun } from '../route';
import { Ways } from '../starting/ways';

/** Number of runs to show at first, the latest ones. */
const MAX_RUNS_LISTED = 500;
const MAX_DEVICES_LISTED = 8;

/** Return the heading of a column that narrow screens leave out. */
const wide = (text: string | null) => ({ text, class: 'wide' });

export function RunsPage(): JSX.Element {
  const dashboard = useModel();
  // The runs that are ticked for a comparison, which takes at most `MAX_RUNS`.
  const [chosen, setChosen] = useState<readonly string[]>([]);
  const lines = [...(dashboard.runList ?? [])].reverse();
  const [shown, showAllButton] = useFirstRows(lines, MAX_RUNS_LISTED, 'runs');
  const recordings = [...dashboard.opened].filter(([, run]) => run.feed === null && !isMissing(run));
  const isEmpty = dashboard.runList?.length === 0;
  // `further` names a metric, such as the recall, that a row shows before its accuracy. The heading must then be
  // general.
  const hasFurther = lines.some(({ result }) => result?.further);
  const scoreName = hasFurther ? 'Score' : capital(sharedName(lines.map(({ kind }) => metricOf(kind))));
  const scoreHeading = lines.some((line) => listedContents(line).study) ? 'Result' : scoreName;
  const toggle = (run: string): void =>
    setChosen(chosen.includes(run) ? chosen.filter((other) => other !== run) : [...chosen, run]);
  return (
    <>
      <Heading title="Runs">
        <span class="actions">
          {chosen.length > 0 && (
            <Link to={{ view: 'compare', runs: chosen }} class="button quiet">
              Compare {quantity(chosen.length, 'runs')}
            </Link>
          )}
          <FileButton
            label="Open a recording"
            accept=".jsonl,.gz"
            onChoose={(files) => void dashboard.openFiles(files)}
          />
          {dashboard.mayManage && (
            <Link to={newRun()} class="button">
              New run
            </Link>
          )}
        </span>
      </Heading>
      {lines.length > 0 && (
        <section class="card run-list" aria-label="Runs">
          <Table
            label="Runs"
            class="runs"
            head={[
              wide(null),
              'Run',
              { text: 'Status', class: 'run-state' },
              wide('Rounds'),
              { text: scoreHeading, class: 'run-score' },
              wide('Learns from'),
              wide('Started'),
            ]}
          >
            {shown.map((line) => (
              <RunRow
                key={line.run}
                line={line}
                now={dashboard.now()}
                chosen={chosen.includes(line.run)}
                full={chosen.length >= MAX_RUNS}
                onToggle={() => toggle(line.run)}
              />
            ))}
          </Table>
          {showAllButton}
        </section>
      )}
      {isEmpty && <NoRuns />}
      <InvitedSites />
      {isEmpty && dashboard.sites.length === 0 && dashboard.clients !== null && <Devices clients={dashboard.clients} />}
      {dashboard.runList === null && dashboard.link.state === 'connecting' && <p class="lead">Loading the runs …</p>}
      {recordings.length > 0 && (
        <Card title="Opened recordings">
          <ul class="plain">
            {recordings.map(([run, { playback }]) => (
              <li key={run}>
                <Link to={{ view: 'run', run }}>{titleOf(run)}</Link>{' '}
                {playback.view.simulated !== null && <Chip kind="simulated">simulated</Chip>}{' '}
                {/* Only a run with masked updates has a privacy budget. */}
                {playback.view.has.masks && <MaskedChip />}
              </li>
            ))}
          </ul>
        </Card>
      )}
      <p class="lead">
        Drop a recording of <code>fedbus demo</code> or <code>fedbus record</code> here to view it. It is not uploaded.
      </p>
    </>
  );
}

function NoRuns(): JSX.Element {
  const { mayManage } = useModel();
  return (
    <>
      <div class="welcome">
        <h2>No runs yet</h2>
        <p class="lead">
          A run trains one model with many users.{' '}
          {mayManage ? 'Choose how to begin.' : 'It appears here as soon as an administrator starts one.'}
        </p>
      </div>
      {mayManage && <Ways />}
    </>
  );
}

/** The devices that wait for the first run, and the invitation for more. Only administrators get their list. */
function Devices({ clients }: { clients: readonly ClientLine[] }): JSX.Element {
  const { mayManage } = useModel();
  const [shown, showAllButton] = useFirstRows(clients, MAX_DEVICES_LISTED, 'devices');
  return (
    <Card title="Devices" id="devices" aside={<span class="soft">{counted(clients.length)} connected</span>}>
      <ul class="plain">
        {shown.map(({ client, engine }) => (
          <li key={client}>
            <ExternalText>{client}</ExternalText>{' '}
            <small>
              <ExternalText>{engine}</ExternalText>
            </small>
          </li>
        ))}
      </ul>
      {showAllButton}
      {mayManage && <Invitation />}
    </Card>
  );
}
