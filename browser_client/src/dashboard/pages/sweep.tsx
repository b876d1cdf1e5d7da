/**
 * The live page of a sweep. An entry is one combination of its settings, and has a run for each seed.
 *
 * `is_over` means that the sweep simulates no more. `hasEnded` means that its process has exited, so that the server of
 * this page is gone.
 */
import { Fragment, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { duration } from '../../runs/durations';
import type { SweepEntry, SweepRun, SweepState } from '../../schemas/generated/results';
import { useModel } from '../context';
import { asSentence, capital, quantity } from '../format';
import { Banner, Bar, Card, Chip, ExternalText } from '../parts/elements';
import { Heading } from '../parts/heading';
import { Table } from '../parts/tables';

/** Maximum number of rows, because a browser draws more of them slowly. The tables in the folder have all. */
const MAX_ROWS = 500;

/** Maximum number of different reasons for failed runs. */
const MAX_REASONS = 10;

export function SweepPage(): JSX.Element {
  const { sweep } = useModel();
  const state = sweep?.state ?? null;
  const problem = sweep === null ? 'this page does not come from a sweep' : sweep.problem;
  return (
    <>
      <Heading title={state === null ? 'Sweep' : <ExternalText>{state.name}</ExternalText>} />
      {problem !== '' && <Banner role="alert">{capital(problem)}.</Banner>}
      {sweep?.hasEnded && <Ended state={state} folder={sweep.folder} />}
      {state !== null && <Progress sweep={state} hasEnded={sweep!.hasEnded} />}
      {state !== null && <Results sweep={state} hasEnded={sweep!.hasEnded} />}
    </>
  );
}

/** Explain how to see the results later, because this page can no longer load them. */
function Ended({ state, folder }: { state: SweepState | null; folder: string }): JSX.Element {
  const runs = state?.entries.flatMap((entry) => entry.runs) ?? [];
  const recording = runs.find((run) => run.recording !== '')?.recording;
  return (
    <p class="banner" role="status" id="ended">
      fedbus sweep has ended{!state?.is_over && ' before this page got the last results'}. The same command in a
      terminal shows this page again, and simulates no finished run twice.
      {recording !== undefined && (
        <>
          {' '}
          For a report of a single run:{' '}
          <code>
            fedbus report {folder}/{recording}
          </code>
        </>
      )}
    </p>
  );
}

function Progress({ sweep, hasEnded }: { sweep: SweepState; hasEnded: boolean }): JSX.Element {
  const runs = sweep.entries.flatMap((entry) => entry.runs);
  const count = (state: SweepRun['state']): number => runs.filter((run) => run.state === state).length;
  const failed = count('failed');
  return (
    <Card title="Progress" id="progress">
      <Bar label="rounds done" share={shareDone(sweep)} />
      <p role="status">
        {count('done')} of {quantity(runs.length, 'runs')} done
        {failed > 0 && `, ${failed} failed`}
        {!hasEnded && sweep.remaining_s !== null && (
          <span aria-live="off">, about {duration(sweep.remaining_s)} left</span>
        )}
      </p>
      {failed > 0 && <Failures runs={runs} />}
      {sweep.best !== '' && sweep.entries.length > 1 && (
        <p>
          Best{!hasEnded && !sweep.is_over && ' so far'}:{' '}
          <b>
            <ExternalText>{sweep.best}</ExternalText>
          </b>
        </p>
      )}
    </Card>
  );
}

/** List the reasons why runs failed. Several runs often have the same one. */
function Failures({ runs }: { runs: readonly SweepRun[] }): JSX.Element {
  const counts = new Map<string, number>();
  for (const { state, problem } of runs) {
    if (state === 'failed') counts.set(problem, (counts.get(problem) ?? 0) + 1);
  }
  return (
    <ul class="notes" id="failures">
      {[...counts].slice(0, MAX_REASONS).map(([problem, count]) => (
        <li key={problem}>
          {quantity(count, 'runs')} failed: <ExternalText>{problem || 'the reason is unknown'}</ExternalText>
        </li>
      ))}
    </ul>
  );
}

/** The table of entries. `dimensions` are the settings that vary, and an entry's `labels` are its values of them. */
function Results({ sweep, hasEnded }: { sweep: SweepState; hasEnded: boolean }): JSX.Element {
  const { entries, dimensions } = sweep;
  // The central baseline trains on all examples together. If no setting varies, the table needs an extra column to tell
  // it from the federated entry.
  const needsTrainingColumn = dimensions.length === 0 && entries.some(({ is_central }) => is_central);
  const head = [
    ...(needsTrainingColumn ? ['training'] : dimensions).map((text) => ({ text: capital(text), class: 'names-rows' })),
    ...sweep.headings.map(capital),
    { text: 'Seeds', class: 'seeds' },
  ];
  const labelsOf = ({ labels, is_central }: SweepEntry): readonly string[] => {
    if (!needsTrainingColumn) return labels;
    return [is_central ? 'central' : 'federated'];
  };
  const row = (entry: SweepEntry): JSX.Element => (
    <tr key={entry.name}>
      {labelsOf(entry).map((label, index) => (
        <th scope="row" key={index}>
          <ExternalText>{label}</ExternalText>
        </th>
      ))}
      {entry.cells.map((cell, index) => (
        <td key={index}>{cell.replace(' ± ', '\u00a0±\u00a0')}</td>
      ))}
      <td class="seeds">
        {entry.runs.map((run) => (
          <Fragment key={run.seed}>
            <Seed run={run} rounds={entry.rounds} isOver={hasEnded || sweep.is_over} />{' '}
          </Fragment>
        ))}
      </td>
    </tr>
  );
  return (
    <Card title="Results" id="results">
      <Table label="Results" head={head}>
        {entries.slice(0, MAX_ROWS).map(row)}
      </Table>
      <p class="lead">
        Mean ± standard deviation over the finished seeds.{sweep.notes.map((note) => ` ${asSentence(note)}`)}
        {!hasEnded && ' A seed opens its run.'}
        {entries.length > MAX_ROWS && ` The first ${MAX_ROWS} of ${entries.length} rows.`}
      </p>
    </Card>
  );
}

/** The state of the run with one seed, or the button that opens it once it is done. */
function Seed({ run, rounds, isOver }: { run: SweepRun; rounds: number; isOver: boolean }): JSX.Element {
  const dashboard = useModel();
  const [problem, setProblem] = useState('');
  const { seed, state, round, recording } = run;
  if (isOver && (state === 'waiting' || state === 'running')) return <Chip kind="waiting">{seed}: not finished</Chip>;
  if (state === 'running') {
    return (
      <Chip kind="running">
        {seed}: round {round} of {rounds}
      </Chip>
    );
  }
  if (state !== 'done') {
    return (
      <span title={run.problem}>
        <Chip kind={state}>
          {seed}: {state}
        </Chip>
      </span>
    );
  }
  // A run is named after the file of its recording, without folder and extension.
  const name = recording.replace(/^.*\//, '').replace(/\.jsonl\.gz$/, '');
  const open = async (): Promise<void> => {
    try {
      await dashboard.openSweptRun(name);
      dashboard.go({ view: 'run', run: name });
    } catch (error) {
      setProblem((error as Error).message);
    }
  };
  return (
    <>
      <button type="button" class="quiet" aria-label={`Open the run with seed ${seed}`} onClick={() => void open()}>
        {seed}
      </button>
      {problem !== '' && <span role="alert"> {problem}</span>}
    </>
  );
}

/** Return the share of all rounds that are done, from 0 to 1. */
export function shareDone({ entries }: SweepState): number {
  let done = 0;
  let all = 0;
  for (const { rounds, runs } of entries) {
    all += rounds * runs.length;
    for (const { state, round } of runs) {
      const isFinished = state === 'done' || state === 'failed';
      done += isFinished ? rounds : round;
    }
  }
  return done / all;
}
