/** Uploaded data in the form for a new run: progress, questions, what was understood, and corrections. */
import type { JSX } from 'preact';
import type { DataState } from '../../gateway/data';
import { type DataSummary, SMALL } from '../../schemas/generated/uploads';
import { useModel } from '../context';
import { quantity } from '../format';
import type { PreparedData } from '../prepared_data';
import { withColumn } from '../read_options';
import { Columns, DataOptions } from './data_options';
import { Bar, Card, ExternalText } from './small';
import { Examples, Figures, Labels, Notes } from './understood_data';

/** Options whose problems are no questions about the data. */
const CHOICES = ['model', 'labeller'];

export function OwnData({ data }: { data: PreparedData }): JSX.Element | null {
  const { state, summary, prepare } = data;
  const { dataUpload: upload } = useModel();
  if (data.problem !== '') {
    return (
      <p class="banner" data-kind="problem" role="alert">
        {data.problem}
      </p>
    );
  }
  if (state === null) return null;
  const isBusy = state.phase === 'waiting' || state.phase === 'preparing';
  const { problem, options } = state;
  const isUnfinished = state.phase === 'uploading' && !(upload.isSending && upload.id === state.id);
  return (
    <>
      <Card title="Your data" id="own-data">
        {isUnfinished && (
          <p class="problem" role="alert">
            The upload was interrupted. Choose the same files again.
          </p>
        )}
        <div role="status">{isBusy && <Progress state={state} />}</div>
        {problem !== null && problem.option === '' && !state.is_prepared && (
          <p class="problem" role="alert">
            <ExternalText>{problem.message}</ExternalText>
            {problem.hint !== '' && <small> {problem.hint}</small>}
          </p>
        )}
        {problem !== null && problem.option !== '' && !CHOICES.includes(problem.option) && (
          <p role="alert">
            <b>One question about your data.</b> Only you know the answer.
          </p>
        )}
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
        {stage === '' ? 'Reading the files' : stage.charAt(0).toUpperCase() + stage.slice(1)} …
        {total !== null && (
          <span aria-live="off">
            {' '}
            {done.toLocaleString('en')} of {total.toLocaleString('en')}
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
  if (model !== null && photos !== null && photos.model !== SMALL) {
    return (
      <Card title="Model" id="suggested-model">
        <p>
          <b>{photos.model}</b>: the run trains its last layer, with {quantity(model.parameters, 'parameters')}.
        </p>
      </Card>
    );
  }
  if (model !== null) {
    return (
      <Card title="Model" id="suggested-model">
        <p>
          <b>{model.name}</b> with {quantity(model.parameters, 'parameters')}:{' '}
          {model.reason || 'fedbus includes this model for images of these classes'}.
        </p>
      </Card>
    );
  }
  // A problem with an option is shown there.
  if (problem === null || problem.option !== '' || !state.is_prepared) return null;
  return (
    <Card title="Model" id="suggested-model">
      <p class="problem" role="alert">
        <ExternalText>{problem.message}</ExternalText>
      </p>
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
