/**
 * One row in the list of runs. It is drawn from the gateway's summary of the run (`RunLine`), without its events.
 *
 * `line.rounds` is the planned number of rounds, and `line.models` the number that have made a model. A run without
 * `interim_models` is a regression that iterates until it converges, so it has neither a known end nor a best round.
 */
import type { JSX } from 'preact';
import { type ListedContents, listedContents, traitsOf } from '../../runs/contents';
import { displayName } from '../../runs/details';
import { NO_LAST_ROUND } from '../../schemas/generated/events';
import type { RunLine } from '../../schemas/generated/gateway';
import { DEFAULT_CRITERION } from '../../schemas/generated/results';
import { useModel } from '../context';
import { counted, quantity, shortList } from '../format';
import { metricBy, metricOf, toneOf } from '../metric';
import { roundName } from '../run_texts';
import { wordingOf } from '../wording';
import { Bar, Chip, ExternalText, Link } from './elements';
import { MaskedChip } from './privacy';

export function RunRow(props: {
  line: RunLine;
  now: number;
  /** Whether the run is ticked for a comparison. */
  chosen: boolean;
  /** Whether the comparison has no room for another run. */
  full: boolean;
  onToggle: () => void;
}): JSX.Element {
  const { line, now, chosen, full, onToggle } = props;
  const { run, users, started_at: started } = line;
  const has = listedContents(line);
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
      <RoundsCell line={line} has={has} />
      <td class="run-score">
        <LatestScore line={line} />
        {has.interim_models && <ChosenRound line={line} />}
      </td>
      <td class="wide">{wordingOf(has).participants(users)}</td>
      <td class="wide" title={new Date(started).toLocaleString()}>
        {timeAgo((now - Date.parse(started)) / 1000)}
      </td>
    </tr>
  );
}

function RoundsCell({ line: { status, models, rounds }, has }: { line: RunLine; has: ListedContents }): JSX.Element {
  const isOpenEnded = !has.interim_models || rounds === NO_LAST_ROUND;
  // Early stopping or a spent privacy budget completes a run before its last round. A run with website visitors
  // (`has.places`) goes on after failed rounds, so it can have fewer models than rounds without having stopped early.
  const isEarly = status === 'completed' && models < rounds && !has.places;
  const ofPlanned = isEarly ? `${models}, stopped early` : `${models} / ${rounds}`;
  return (
    <td class="progress wide">
      {!isOpenEnded && <Bar label="rounds done" share={isEarly ? 1 : models / rounds} />}
      <span>{isOpenEnded ? counted(models) : ofPlanned}</span>
    </td>
  );
}

/**
 * Show the score of the latest model. `line.further` names a measure that says more about this run than the accuracy,
 * such as `f1`, or is empty. `base_accuracy` belongs to the model from which the run started.
 *
 * If the task type (`kind`) estimates a `quantity`, the field `accuracy` contains R², so the cell names that metric.
 */
function LatestScore({ line }: { line: RunLine }): JSX.Element {
  const { accuracy, base_accuracy: base, further, kind } = line;
  const metric = metricOf(kind);
  if (further !== '') {
    return (
      <>
        <ExternalText>{metricBy(further, kind).name}</ExternalText> {metricBy(further, kind).text(line.further_value)}
        {accuracy !== null && <small class="best">accuracy {metric.text(accuracy)}</small>}
      </>
    );
  }
  // Sites are institutions that score models on their own data. The base model and the latest one may have been scored
  // by different sites, and so on different examples.
  const isComparable = !line.is_at_sites && line.models > 0;
  const gain = isComparable && accuracy !== null && base !== null ? accuracy - base : null;
  return (
    <>
      {traitsOf(kind).quantity && accuracy !== null && `${metric.name} `}
      {metric.text(accuracy)}{' '}
      {gain !== null && (
        <small class="best" data-tone={toneOf(metric, gain)}>
          from {metric.text(base)}
        </small>
      )}
    </>
  );
}

/**
 * Name the best round unless it is the latest. `best_by` is the criterion, the name of the measure that has chosen this
 * round. It is named too, unless `LatestScore` already shows that measure.
 */
function ChosenRound({ line }: { line: RunLine }): JSX.Element | null {
  const { best_round: best, best_by, further, kind } = line;
  if (best === null || best === line.models) return null;
  const shownCriterion = further || DEFAULT_CRITERION;
  const label = best_by === shownCriterion ? 'chosen' : `chosen by ${metricBy(best_by, kind).name}`;
  return (
    <small class="best">
      {label}: {roundName(best)}
    </small>
  );
}

/** Say what the model of a run predicts. The text is empty if the gateway has not listed the classes. */
export function subjectOf({ kind, classes, class_count }: Pick<RunLine, 'kind' | 'classes' | 'class_count'>): string {
  // Some task types have a fixed description. For the others, list the first classes and count the rest.
  return traitsOf(kind).subject || shortList(classes.map(displayName), classes.length, class_count);
}

function Status({ line }: { line: RunLine }): JSX.Element {
  const { clients } = useModel();
  // If the server has the labels, the users are simulated, and some connected device has to train for them.
  const needsDevice = line.status === 'running' && listedContents(line).labels;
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
