/**
 * Shows in the form for a new run how far the gateway has prepared uploaded data: its progress, its questions, what it
 * has understood, and the model that it has built.
 *
 * The gateway first reads the files, which sets `state.is_prepared`, and then builds a model. `state.problem` says why
 * it has stopped. A problem that names an `option` is a question, which `DataOptions` shows at that option. Any other
 * problem appears in the card of the step that has failed.
 */
import type { JSX } from 'preact';
import { type DataSummary, SMALL_MODEL } from '../../schemas/generated/uploads';
import { useModel } from '../context';
import { capital, counted, quantity } from '../format';
import { Advice } from '../parts/advice';
import { Banner, Bar, Card, ExternalText, Problem, Warning } from '../parts/elements';
import { withArguments, withColumn } from './option_changes';
import { Columns, DataOptions } from './options';
import type { PreparedData } from './prepared_data';
import { Examples, Figures, Labels, Notes } from './summary';
import type { DataState } from './upload';

/** These options choose a model, to train or to label photos. Their problems are not questions about the data. */
const MODEL_OPTIONS = ['model', 'labeller'];

/** Show the cards of an upload. Each change of an option calls `prepare`, so the gateway reads the files again. */
export function UploadedData({ data }: { data: PreparedData }): JSX.Element | null {
  const { state, summary, prepare } = data;
  const { dataUpload: upload } = useModel();
  // Unlike `state.problem`, this means that the request to the gateway has failed.
  if (data.problem !== '') {
    return <Banner role="alert">{data.problem}</Banner>;
  }
  if (state === null) return null;
  const isBusy = state.phase === 'waiting' || state.phase === 'preparing';
  const { problem, options } = state;
  // The gateway still expects files, but this tab is not sending them.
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
            {problem.hint !== '' && (
              <small>
                {' '}
                <Advice>{problem.hint}</Advice>
              </small>
            )}
          </Problem>
        )}
        {problem !== null && problem.option !== '' && !MODEL_OPTIONS.includes(problem.option) && (
          <p role="alert">
            <b>One question about your data.</b> Only you know the answer.
          </p>
        )}
        {summary?.findings.map(({ evidence, advice, options: suggestedArguments }) => (
          <Warning key={evidence} text={`${evidence}; ${advice}`}>
            {suggestedArguments.length > 0 && (
              <button type="button" onClick={() => prepare(withArguments(options, suggestedArguments))}>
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

/** Show how many preparations are queued before this one, or how far its current stage has come. */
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
    // Photos get either a small model that is built for them, or a pretrained one. Other data have no `photos`.
    const isPretrained = photos !== null && photos.model !== SMALL_MODEL;
    const reason = model.reason || 'fedbus includes this model for images of these classes';
    return (
      <Card title="Model" id="suggested-model">
        <p>
          <b>{isPretrained ? photos.model : model.name}</b>
          {isPretrained ? `: the run trains only its head, with ${size}.` : ` with ${size}: ${reason}.`}
        </p>
      </Card>
    );
  }
  // The card "Your data" shows the problems with an option, and those with reading the files.
  if (problem === null || problem.option !== '' || !state.is_prepared) return null;
  return (
    <Card title="Model" id="suggested-model">
      <Problem>
        <ExternalText>{problem.message}</ExternalText>
      </Problem>
      {problem.hint !== '' && (
        <pre tabIndex={0}>
          <Advice>{problem.hint}</Advice>
        </pre>
      )}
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
