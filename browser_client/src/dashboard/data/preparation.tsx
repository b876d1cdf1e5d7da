/**
 * Follows the preparation of uploaded data, and shows it in the form for a new run: progress, questions, what the
 * gateway has understood, and the model.
 */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { DataSummary, SMALL_MODEL } from '../../schemas/generated/uploads';
import { messageOf } from '../../training/engine';
import { isLost, useModel } from '../context';
import { capital, counted, quantity } from '../format';
import { Banner, Bar, Card, ExternalText, Problem, Warning } from '../parts/elements';
import { Columns, DataOptions, withArguments, withColumn } from './options';
import { Examples, Figures, Labels, Notes } from './summary';
import { type DataState, dataState, type Options } from './upload';

/** Options whose problems are no questions about the data. */
const CHOICES = ['model', 'labeller'];

export function UploadedData({ data }: { data: PreparedData }): JSX.Element | null {
  const { state, summary, prepare } = data;
  const { dataUpload: upload } = useModel();
  if (data.problem !== '') {
    return <Banner role="alert">{data.problem}</Banner>;
  }
  if (state === null) return null;
  const isBusy = state.phase === 'waiting' || state.phase === 'preparing';
  const { problem, options } = state;
  const isUnfinished = state.phase === 'uploading' && !(upload.isSending && upload.id === state.id);
  const undo = Object.keys(options).length > 0 && (
    <button type="button" class="quiet" onClick={() => prepare({})}>
      Undo all choices
    </button>
  );
  return (
    <>
      <Card title="Your data" id="own-data" aside={undo}>
        {isUnfinished && <Problem>The upload was interrupted. Choose the same files again.</Problem>}
        <div role="status">{isBusy && <Progress state={state} />}</div>
        {problem !== null && problem.option === '' && !state.is_prepared && (
          <Problem>
            <ExternalText>{problem.message}</ExternalText>
            {problem.hint !== '' && <small> {problem.hint}</small>}
          </Problem>
        )}
        {problem !== null && problem.option !== '' && !CHOICES.includes(problem.option) && (
          <p role="alert">
            <b>One question about your data.</b> Only you know the answer.
          </p>
        )}
        {summary?.findings.map(({ evidence, advice, options: words }) => (
          <Warning key={evidence} text={`${evidence}; ${advice}`}>
            {words.length > 0 && (
              <button type="button" onClick={() => prepare(withArguments(options, words))}>
                Apply
              </button>
            )}
          </Warning>
        ))}
        {summary !== null && <Figures summary={summary} />}
        <DataOptions summary={summary} problem={problem} options={options} onChange={prepare} />
        {summary !== null && <Notes summary={summary} />}
      </Card>
      {summary !== null && (
        <div class="columns" aria-busy={isBusy && !state.is_prepared}>
          <div>
            <Labels summary={summary} />
            <ModelCard state={state} photos={summary.photos} onRetry={() => prepare(options)} />
          </div>
          <Columns
            summary={summary}
            options={options}
            onToggle={(column, isUsed) => prepare(withColumn(options, summary, column, isUsed))}
          />
          <Examples summary={summary} />
        </div>
      )}
    </>
  );
}

function Progress({ state }: { state: DataState }): JSX.Element {
  const { ahead, stage, done, total, phase } = state;
  if (phase === 'waiting' && ahead > 0) {
    return <p class="lead">Waiting for {quantity(ahead, 'other preparations')}</p>;
  }
  return (
    <>
      <p class="lead">
        {stage === '' ? 'Reading the files' : capital(stage)} …
        {total !== null && (
          <span aria-live="off">
            {' '}
            {counted(done)} of {counted(total)}
          </span>
        )}
      </p>
      {total !== null && total > 0 && <Bar label="Preparation" share={done / total} />}
    </>
  );
}

/** The model that the gateway has built for the data, or how to build it. */
function ModelCard(props: {
  state: DataState;
  photos: DataSummary['photos'];
  onRetry: () => void;
}): JSX.Element | null {
  const { state, photos, onRetry } = props;
  const { model, problem, phase } = state;
  if (model !== null) {
    const size = quantity(model.parameters, 'parameters');
    const isPretrained = photos !== null && photos.model !== SMALL_MODEL;
    const reason = model.reason || 'fedbus includes this model for images of these classes';
    return (
      <Card title="Model" id="suggested-model">
        <p>
          <b>{isPretrained ? photos.model : model.name}</b>
          {isPretrained ? `: the run trains its last layer, with ${size}.` : ` with ${size}: ${reason}.`}
        </p>
      </Card>
    );
  }
  // A problem with an option is shown there.
  if (problem === null || problem.option !== '' || !state.is_prepared) return null;
  return (
    <Card title="Model" id="suggested-model">
      <Problem>
        <ExternalText>{problem.message}</ExternalText>
      </Problem>
      {problem.hint !== '' && <pre tabIndex={0}>{problem.hint}</pre>}
      {problem.command !== '' && (
        <>
          <p class="lead">Or build a model in a terminal on the gateway's machine, and try again:</p>
          <pre tabIndex={0}>{problem.command}</pre>
        </>
      )}
      <button type="button" disabled={phase !== 'over'} onClick={onRetry}>
        Try again
      </button>
    </Card>
  );
}

/** Milliseconds between requests for the progress of a preparation. */
const POLL_MS = 400;
/** Milliseconds until the next request if the gateway cannot be reached. */
const RETRY_MS = 3_000;

export interface PreparedData {
  /** Null until the gateway has answered. */
  readonly state: DataState | null;
  /** Null until the data are prepared. While they are prepared again, this is the earlier summary. */
  readonly summary: DataSummary | null;
  /** Why the gateway did not answer, such as that the data were deleted. */
  readonly problem: string;
  /** Prepare the data again with these options. */
  readonly prepare: (options: Options) => void;
}

/** Load the state of the data with this id, and load it again while the gateway is preparing them. */
export function usePreparedData(id: string): PreparedData {
  const { api, dataUpload } = useModel();
  const [state, setState] = useState<DataState | null>(null);
  const [summary, setSummary] = useState<DataSummary | null>(null);
  const [problem, setProblem] = useState('');
  /** Changes with each preparation, which starts the effect below again. */
  const [attempt, setAttempt] = useState(0);
  const wasResumed = useRef(false);
  /** Number of calls of `prepare`. */
  const orders = useRef(0);
  const isSending = dataUpload.id === id && dataUpload.isSending;

  const prepare = (options: Options): void => {
    orders.current += 1;
    // Show the new options at once, so that the next change starts from them.
    const now = { options, phase: 'waiting', is_prepared: false, problem: null, model: null } as const;
    setState((before) => before && { ...before, ...now });
    api!.post(`data/${id}/prepare`, { options }, dataState).then(
      (next) => {
        setState(next);
        setAttempt((count) => count + 1);
      },
      (error: unknown) => {
        setProblem(messageOf(error));
        // Load the gateway's state as soon as it can be reached.
        if (isLost(error)) setAttempt((count) => count + 1);
      },
    );
  };

  useEffect(() => {
    if (id === '' || api === null || isSending) return undefined;
    let isCurrent = true;
    let timer = 0;
    let isSummaryLoaded = false;
    const load = async (): Promise<void> => {
      const ordered = orders.current;
      const next = await api.get(`data/${id}`, dataState);
      const found = next.is_prepared && !isSummaryLoaded ? await api.get(`data/${id}/summary`, DataSummary) : null;
      // An answer with the options before the latest change would undo it.
      if (!isCurrent || ordered !== orders.current) return;
      setState(next);
      setProblem('');
      if (found !== null) {
        setSummary(found);
        isSummaryLoaded = true;
      }
      const wasInterrupted = next.phase === 'over' && next.model === null && next.problem === null;
      if (next.phase === 'waiting' || next.phase === 'preparing') timer = window.setTimeout(run, POLL_MS);
      else if (wasInterrupted && !wasResumed.current) {
        // The gateway was restarted during the preparation.
        wasResumed.current = true;
        prepare(next.options);
      }
    };
    const run = (): void => {
      load().catch((error: unknown) => {
        if (!isCurrent) return;
        setProblem(messageOf(error));
        if (isLost(error)) timer = window.setTimeout(run, RETRY_MS);
      });
    };
    run();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [id, attempt, isSending]);
  return { state, summary, problem, prepare };
}
