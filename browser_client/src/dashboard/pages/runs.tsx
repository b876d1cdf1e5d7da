/** The runs that the gateway lists, newest first, and the recordings that the person opens from files. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ClientLine } from '../../gateway/api';
import { traitsOf } from '../../runs/contents';
import { displayName } from '../../runs/details';
import { duration } from '../../runs/durations';
import { NO_LAST_ROUND } from '../../schemas/generated/events';
import type { RunLine } from '../../schemas/generated/gateway';
import { DEFAULT_CRITERION } from '../../schemas/generated/results';
import { useModel } from '../context';
import { capital, counted, quantity, roundName, shortList } from '../format';
import { metricBy, metricOf, sharedName, toneOf } from '../metric';
import { isMissing } from '../model';
import { Bar, Card, Chip, ExternalText, FileButton, Heading, Link } from '../parts/elements';
import { MaskedChip } from '../parts/privacy';
import { InvitedSites } from '../parts/sites';
import { Table, useFirstRows } from '../parts/tables';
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
  const hasFurther = lines.some(({ further }) => further !== '');
  const metric = hasFurther ? 'Score' : capital(sharedName(lines.map(({ kind }) => kind)));
  const toggle = (run: string): void =>
    setChosen(chosen.includes(run) ? chosen.filter((other) => other !== run) : [...chosen, run]);
  return (
    <>
      <Heading title="Runs">
        <span class="actions">
          {chosen.length > 0 && (
            <Link to={{ view: 'compare', runs: chosen }} class="button">
              Compare {quantity(chosen.length, 'runs')}
            </Link>
          )}
          <NewRunButton />
        </span>
      </Heading>
      {lines.length > 0 && (
        <section class="card" aria-label="Runs">
          <Table
            label="Runs"
            class="runs"
            head={[wide(null), 'Run', 'Status', wide('Rounds'), metric, wide('Users'), 'Started']}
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
      <InvitedSites />
      {model.runList?.length === 0 && model.sites.length === 0 && (
        <div class="columns">
          <NoRuns />
          {model.clients !== null && <Devices clients={model.clients} />}
        </div>
      )}
      {model.runList === null && model.link.state === 'connecting' && <p class="lead">Loading the runs …</p>}
      {files.length > 0 && (
        <Card title="Opened recordings">
          <ul class="plain">
            {files.map(([run, { playback }]) => (
              <li key={run}>
                <Link to={{ view: 'run', run }}>{run}</Link>{' '}
                {playback.view.simulated !== null && <Chip kind="simulated">simulated</Chip>}{' '}
                {playback.view.has.budget && <MaskedChip />}
              </li>
            ))}
          </ul>
        </Card>
      )}
      <OpenFile />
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
        <Chip kind={status}>{status}</Chip>
      </td>
      <td class="progress wide">
        {!isOpenEnded && <Bar label="rounds done" share={isEarly ? 1 : models / rounds} />}
        {isOpenEnded ? counted(models) : isEarly ? `${models}, stopped early` : `${models} / ${rounds}`}
      </td>
      <td>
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
            {gain !== null && <small data-tone={toneOf(metric, gain)}>{metric.change(gain)}</small>}
          </>
        )}
        {best !== null && best !== models && !isFit && (
          <small class="best">
            best{by}: {roundName(best)}
          </small>
        )}
      </td>
      <td class="wide">
        {line.is_at_sites
          ? quantity(users, 'sites')
          : line.has_visitors
            ? `${quantity(users, 'visitors')} a round`
            : counted(users)}
      </td>
      <td title={new Date(started).toLocaleString()}>{duration((now - Date.parse(started)) / 1000)} ago</td>
    </tr>
  );
}

/** Say what the model of a run predicts. The text is empty if the gateway has not listed the classes. */
export function subjectOf({ kind, classes, class_count }: Pick<RunLine, 'kind' | 'classes' | 'class_count'>): string {
  return traitsOf(kind).subject || shortList(classes.map(displayName), classes.length, class_count);
}

function NewRunButton(): JSX.Element | null {
  if (!useModel().hasRole('admin')) return null;
  return (
    <Link to={{ view: 'new', like: '', data: '' }} class="button">
      New run
    </Link>
  );
}

function NoRuns(): JSX.Element {
  const model = useModel();
  return (
    <Card title="No runs yet">
      <p>
        A run trains one model on the data of many users, round by round.{' '}
        {model.hasRole('admin')
          ? 'Start the first one. It takes about a minute.'
          : 'Runs appear here as soon as an administrator starts one.'}
      </p>
      <NewRunButton />
      <p class="lead">
        In a terminal: <code>fedbus run start --start-round</code>
      </p>
    </Card>
  );
}

/** The devices that wait for the first run, and the invitation for more. Only administrators get their list. */
function Devices({ clients }: { clients: readonly ClientLine[] }): JSX.Element {
  const [shown, more] = useFirstRows(clients, MAX_DEVICES_LISTED, 'devices');
  return (
    <Card title="Devices" id="devices" aside={<span class="soft">{counted(clients.length)} connected</span>}>
      {clients.length === 0 && (
        <p>
          A run needs at least one device that trains. <Link to={{ view: 'train' }}>Train in this tab</Link>, or invite
          others.
        </p>
      )}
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

/** Open recordings from this device. They are not uploaded. */
function OpenFile(): JSX.Element {
  const model = useModel();
  return (
    <Card title="Open a recording" class="drop">
      <p class="lead">
        Drop a recording anywhere on the dashboard to view its run. <code>fedbus record</code> and{' '}
        <code>fedbus demo</code> write such files. The file is not uploaded.
      </p>
      <FileButton label="Choose a file" accept=".jsonl,.gz" onChoose={(files) => void model.openFiles(files)} />
    </Card>
  );
}
