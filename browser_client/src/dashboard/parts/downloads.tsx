/** The buttons that download the files of a run: its model, its table of rounds and its report. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { newestRound, resultRound } from '../../runs/result';
import { messageOf } from '../../training/engine';
import { useModel } from '../context';
import { asSentence } from '../format';
import type { Kind } from '../gateway_state';
import { inCommands, type OpenRun } from '../model';
import { roundName } from '../run_texts';
import { saveFile } from '../save_file';
import { wordingOf } from '../wording';
import { Card, Problem } from './elements';
import { hasPhotos } from './photos';

/**
 * Return the state that the download buttons share. `round` is the round whose model they offer. `save` downloads a
 * file by its path below the run, and `busy` is that path while it does, or else empty.
 */
function useDownloads(run: OpenRun) {
  const dashboard = useModel();
  const { view } = run.playback;
  const [busy, setBusy] = useState('');
  const [problem, setProblem] = useState('');
  const round = resultRound(view);
  // The gateway serves no files for a run that was opened from a file, which has no `feed`.
  const serves = (kind: Kind): boolean => run.feed !== null && dashboard.may(kind);
  const hasModel = !run.playback.latestData('fedbus.run.finished')?.has_learned_nothing;
  const save = async (path: string): Promise<void> => {
    setBusy(path);
    setProblem('');
    try {
      // Without the gateway, the only button is that for the table of rounds, which an HTML report contains.
      const content = run.feed !== null ? await dashboard.api!.file(`runs/${view.run}/${path}`) : run.table!;
      const download = `${view.run}-${path.replace(/^rounds\/(\d+)\//, 'round-$1-')}`;
      saveFile(content, download);
    } catch (error) {
      setProblem(asSentence(messageOf(error)));
    }
    setBusy('');
  };
  return { round, serves, hasModel, busy, problem, save };
}

/** The button for the run's model, if the token may load it. */
export function ModelDownload({ run }: { run: OpenRun }): JSX.Element | null {
  const { round, serves, hasModel, busy, problem, save } = useDownloads(run);
  if (!serves('exports') || !hasModel) return null;
  const { view } = run.playback;
  const newestLabel = view.has.rounds_on_request ? 'Download model (ONNX)' : 'Download model';
  const label = round === newestRound(view) ? newestLabel : `Download ${roundName(round)}`;
  return (
    <>
      <button type="button" disabled={busy !== ''} onClick={() => void save(`rounds/${round}/model.zip`)}>
        {busy === '' ? label : 'Preparing …'}
      </button>
      <Problem>{problem}</Problem>
    </>
  );
}

const WITHOUT_PATH = 'If no running fedbus has this run, give the path of its recording instead of its name.';
const WITH_PATH = 'Type commands in the folder in which you started fedbus.';

export function Downloads({ run }: { run: OpenRun }): JSX.Element {
  const { view } = run.playback;
  const { round, serves, hasModel, busy, problem, save } = useDownloads(run);
  const button = (label: string, path: string): JSX.Element => (
    <button type="button" class="quiet" disabled={busy !== ''} onClick={() => void save(path)}>
      {label}
    </button>
  );
  const wording = wordingOf(view.has);
  // Classifiers and regression models are exported as ONNX.
  const isOnnx = view.has.classes || view.has.regression;
  const modelLabel = wording.modelFile(round, isOnnx);
  const buttons = (
    <div class="tools">
      {serves('exports') && hasModel && button(modelLabel, `rounds/${round}/model.zip`)}
      {(serves('monitoring') || run.table) && button(`Table of ${wording.round}s (CSV)`, 'rounds.csv')}
      {serves('report') && button('Report', 'report.html')}
      {serves('exports') && hasPhotos(run) && button('Report with photos', 'report-with-photos.zip')}
    </div>
  );
  return (
    <Card title="Download" id="downloads" aside={buttons}>
      <div role="status">{busy !== '' && 'Preparing the file …'}</div>
      <Problem>{problem}</Problem>
      <p class="lead">
        {hasModel && (
          <>
            <code>{`fedbus model export ${inCommands(run)} --round ${round} -o model`}</code> writes the{' '}
            {wording.exported(round)}.{' '}
          </>
        )}
        {!serves('monitoring') && !run.table && (
          <>
            <code>fedbus report {view.run}</code> writes a report, which offers the table.{' '}
          </>
        )}
        {run.feed === null && (run.recording === undefined ? WITHOUT_PATH : WITH_PATH)}
      </p>
    </Card>
  );
}
