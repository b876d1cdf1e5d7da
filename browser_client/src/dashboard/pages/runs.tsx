/** The runs that the gateway lists, newest first, and the recordings that the person opens from files. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ClientLine } from '../../gateway/api';
import { traitsOf } from '../../runs/contents';
import { displayName } from '../../runs/details';
import { NO_LAST_ROUND } from '../../schemas/generated/events';
import type { RunLine } from '../../schemas/generated/gateway';
import { DEFAULT_CRITERION } from '../../schemas/generated/results';
import { useModel } from '../context';
import { capital, counted, quantity, roundName, shortList } from '../format';
import { metricBy, metricOf, sharedName, toneOf } from '../metric';
import { isMissing, titleOf } from '../model';
import { Bar, Card, Chip, ExternalText, FileButton, Heading, Link } from '../parts/elements';
import { MaskedChip } from '../parts/privacy';
import { InvitedSites } from '../parts/sites';
import { Table, useFirstRows } from '../parts/tables';
import { newRun } from '../route';
import { Ways } from '../starting/ways';
import { MAX_RUNS } from './compare';
import { Invitation } from './train';

/** Number of runs to show at first, the latest ones. */
const MAX_RUNS_LISTED = 500;
const MAX_DEVICES_LISTED = 8;

/** Return the heading of a column that narrow screens leave out. */
const wide = (text: string | null) => ({ text, class: 'wide' });

export function RunsPage(): JSX.Element {
  const model = useModel();
  const [chosen, setChosen] = useState<readonly string[]>([]);
  const lines = [...(model.runList ?? [])].reverse();
  const [shown, more] = useFirstRows(lines, MAX_RUNS_LISTED, 'runs');
  const files = [...model.opened].filter(([, run]) => run.feed === null && !isMissing(run));
  const isEmpty = model.runList?.length === 0;
  const hasFurther = lines.some(({ further }) => further !== '');
  const metric = hasFurther ? 'Score' : capital(sharedName(lines.map(({ kind }) => kind)));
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
          <FileButton label="Open a recording" accept=".jsonl,.gz" onChoose={(files) => void model.openFiles(files)} />
          {model.hasRole('admin') && (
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
              { text: metric, class: 'run-score' },
              wide('Learns from'),
              wide('Started'),
            ]}
          >
            {shown.map((line) => (
              <Line
                key={line.run}
                line={line}
                now={model.now()}
                chosen={chosen.includes(line.run)}
                full={chosen.length >= MAX_RUNS}
                onToggle={() => toggle(line.run)}
              />
            ))}
          </Table>
          {more}
        </section>
      )}
      {isEmpty && <NoRuns />}
      <InvitedSites />
      {isEmpty && model.sites.length === 0 && model.clients !== null && <Devices clients={model.clients} />}
      {model.runList === null && model.link.state === 'connecting' && <p class="lead">Loading the runs …</p>}
      {files.length > 0 && (
        <Card title="Opened recordings">
          <ul class="plain">
            {files.map(([run, { playback }]) => (
              <li key={run}>
                <Link to={{ view: 'run', run }}>{titleOf(run)}</Link>{' '}
                {playback.view.simulated !== null && <Chip kind="simulated">simulated</Chip>}{' '}
                {playback.view.has.budget && <MaskedChip />}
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

function Line(props: {
  line: RunLine;
  now: number;
  chosen: boolean;
  full: boolean;
  onToggle: () => void;
}): JSX.Element {
  const { line, now, chosen, full, onToggle } = props;
  const { run, status, rounds, models, accuracy, base_accuracy: base, users, started_at: started } = line;
  const { best_round: best, best_by, further, kind } = line;
  const metric = metricOf(kind);
  // A stop rule or a spent privacy budget completes a run early.
  const isEarly = status === 'completed' && models < rounds && !line.has_visitors;
  const isFit = line.is_fit;
  const isOpenEnded = isFit || rounds === NO_LAST_ROUND;
  const by = best_by === (further || DEFAULT_CRITERION) ? '' : ` ${metricBy(best_by, kind).name}`;
  // Other sites may have measured the base model.
  const gain = line.is_at_sites || accuracy === null || base === null || models === 0 ? null : accuracy - base;
  return (
    <tr>
      <td class="wide">
        <label>
          <input
            type="checkbox"
            aria-label={`Compare ${run}`}
            checked={chosen}
            disabled={full && !chosen}
            onChange={onToggle}
          />
        </label>
      </td>
      <th scope="row">
        <Link to={{ view: 'run', run }}>{run}</Link> {line.is_protected && <MaskedChip />}
        <small class="subject">
          <ExternalText>{subjectOf(line)}</ExternalText>
        </small>
      </th>
      <td>
        <Status line={line} />
      </td>
      <td class="progress wide">
        {!isOpenEnded && <Bar label="rounds done" share={isEarly ? 1 : models / rounds} />}
        <span>{isOpenEnded ? counted(models) : isEarly ? `${models}, stopped early` : `${models} / ${rounds}`}</span>
      </td>
      <td class="run-score">
        {further !== '' ? (
          <>
            <ExternalText>{metricBy(further, kind).name}</ExternalText>{' '}
            {metricBy(further, kind).text(line.further_value)}
            {accuracy !== null && <small class="best">accuracy {metric.text(accuracy)}</small>}
          </>
        ) : (
          <>
            {traitsOf(kind).quantity && accuracy !== null && `${metric.name} `}
            {metric.text(accuracy)}{' '}
            {gain !== null && (
              <small class="best" data-tone={toneOf(metric, gain)}>
                from {metric.text(base)}
              </small>
            )}
          </>
        )}
        {best !== null && best !== models && !isFit && (
          <small class="best">
            {by ? `chosen by${by}` : 'chosen'}: {roundName(best)}
          </small>
        )}
      </td>
      <td class="wide">
        {line.is_at_sites
          ? quantity(users, 'sites')
          : line.has_visitors
            ? `${quantity(users, 'visitors')} a round`
            : quantity(users, 'users')}
      </td>
      <td class="wide" title={new Date(started).toLocaleString()}>
        {timeAgo((now - Date.parse(started)) / 1000)}
      </td>
    </tr>
  );
}

/** Say what the model of a run predicts. The text is empty if the gateway has not listed the classes. */
export function subjectOf({ kind, classes, class_count }: Pick<RunLine, 'kind' | 'classes' | 'class_count'>): string {
  return traitsOf(kind).subject || shortList(classes.map(displayName), classes.length, class_count);
}

function Status({ line }: { line: RunLine }): JSX.Element {
  const { clients } = useModel();
  const needsDevice = line.status === 'running' && !line.has_visitors && !line.is_at_sites;
  if (needsDevice && clients?.length === 0) return <Chip kind="awaited">waiting for a device</Chip>;
  return <Chip kind={line.status}>{line.status}</Chip>;
}

const SECONDS_OF_UNIT = { days: 86_400, hours: 3_600, minutes: 60 };

/** Name only the largest unit, so that the list does not change every second. */
function timeAgo(seconds: number): string {
  for (const [unit, size] of Object.entries(SECONDS_OF_UNIT)) {
    if (seconds >= size) return `${quantity(Math.floor(seconds / size), unit)} ago`;
  }
  return 'just now';
}

function NoRuns(): JSX.Element {
  const isAdmin = useModel().hasRole('admin');
  return (
    <>
      <div class="welcome">
        <h2>No runs yet</h2>
        <p class="lead">
          A run trains one model with many users.{' '}
          {isAdmin ? 'Choose how to begin.' : 'It appears here as soon as an administrator starts one.'}
        </p>
      </div>
      {isAdmin && <Ways />}
    </>
  );
}

/** The devices that wait for the first run, and the invitation for more. Only administrators get their list. */
function Devices({ clients }: { clients: readonly ClientLine[] }): JSX.Element {
  const [shown, more] = useFirstRows(clients, MAX_DEVICES_LISTED, 'devices');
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
      {more}
      <Invitation />
    </Card>
  );
}
