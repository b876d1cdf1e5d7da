/**
 * One row in the list of runs, drawn from a `RunLine` without the run's events. `line.rounds` is the planned number of
 * rounds, and `line.models` the number that have made a model.
 */
import type { JSX } from 'preact';
import { isOpen } from '../../gateway/responses';
import { NO_CLEAR_CHANGE } from '../../runs/chance';
import { type ListedContents, listedContents, traitsOf } from '../../runs/contents';
import { displayName } from '../../runs/details';
import { NO_LAST_ROUND } from '../../schemas/generated/events';
import type { ResultLine, RunLine } from '../../schemas/generated/gateway';
import { useModel } from '../context';
import { counted, NONE, quantity, shortList } from '../format';
import { metricBy, metricOf } from '../metric';
import { isFault } from '../obstacles';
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
  const unscored = has.study && line.status === 'completed' ? <Link to={{ view: 'run', run }}>Report</Link> : NONE;
  return (
    <tr>
      <td class="wide">
        <label>
          <input
            type="checkbox"
            aria-label={`Compare ${run}`}
            checked={chosen}
            disabled={has.study || (full && !chosen)}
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
        {line.result === null ? (
          unscored
        ) : (
          <Result result={line.result} kind={line.kind} hasRound={has.interim_models} />
        )}
      </td>
      <td class="wide">{wordingOf(has).participants(users)}</td>
      <td class="wide" title={new Date(started).toLocaleString()}>
        {timeAgo((now - Date.parse(started)) / 1000)}
      </td>
    </tr>
  );
}

function RoundsCell({ line: { status, models, rounds }, has }: { line: RunLine; has: ListedContents }): JSX.Element {
  const isOpenEnded = !has.interim_models || has.rounds_on_request || rounds === NO_LAST_ROUND;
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

/** Show a run's result in two lines: its score, and below it the round with a remark. */
function Result({ result, kind, hasRound }: { result: ResultLine; kind: string; hasRound: boolean }): JSX.Element {
  const { further } = result;
  const metric = further === '' ? metricOf(kind) : metricBy(further, kind);
  const value = further === '' ? result.accuracy : result.further_value;
  const isNamed = further !== '' || traitsOf(kind).regression;
  return (
    <>
      {isNamed && <ExternalText>{`${metric.name} `}</ExternalText>}
      <b>{metric.text(value)}</b>
      <small class="remarks">
        {hasRound && <span>{roundName(result.round)}</span>}
        <Remark result={result} kind={kind} />
      </small>
    </>
  );
}

/** Compare the result with the base model. If a further measure leads, add the accuracy instead. */
function Remark({ result, kind }: { result: ResultLine; kind: string }): JSX.Element | null {
  const { accuracy, base_accuracy, change, further } = result;
  const metric = metricOf(kind);
  if (accuracy === null) return null;
  if (further !== '')
    return (
      <span>
        {metric.name} {metric.text(accuracy)}
      </span>
    );
  if (change === null) return null;
  return (
    <span data-tone={change}>{change === 'unclear' ? NO_CLEAR_CHANGE : `from ${metric.text(base_accuracy)}`}</span>
  );
}

/** Say what the model of a run predicts. The text is empty if the gateway has not listed the classes. */
export function subjectOf({ kind, classes, class_count }: Pick<RunLine, 'kind' | 'classes' | 'class_count'>): string {
  // Some task types have a fixed description. For the others, list the first classes and count the rest.
  return traitsOf(kind).subject || shortList(classes.map(displayName), classes.length, class_count);
}

function Status({ line }: { line: RunLine }): JSX.Element {
  const dashboard = useModel();
  const obstacles = isOpen(line) ? dashboard.obstaclesOf(line.run) : [];
  const waitsFor = (kind: string): boolean => obstacles.some((obstacle) => obstacle.kind === kind);
  if (obstacles.some(isFault)) return <Chip kind="held up">held up</Chip>;
  if (waitsFor('client')) return <Chip kind="awaited">waiting for a device</Chip>;
  if (waitsFor('helper')) return <Chip kind="awaited">waiting for a helper</Chip>;
  return <Chip kind={line.status}>{wordingOf(listedContents(line)).status(line.status)}</Chip>;
}

const SECONDS_OF_UNIT = { days: 86_400, hours: 3_600, minutes: 60 };

/** Name only the largest unit, so that the list does not change every second. */
function timeAgo(seconds: number): string {
  for (const [unit, size] of Object.entries(SECONDS_OF_UNIT)) {
    if (seconds >= size) return `${quantity(Math.floor(seconds / size), unit)} ago`;
  }
  return 'just now';
}
