/**
 * The card that chooses what a new run trains on: the sample data, new files, an earlier upload, or the data of another
 * run.
 *
 * An upload becomes the chosen data as soon as the gateway has given it an id, while its files are still being sent.
 * Until it is among the complete uploads (`entries`), the list shows it as a plain "Your files".
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { askFirst, type Question } from '../../ask_first';
import { record } from '../../schemas/checks';
import { messageOf } from '../../training/engine';
import { useDroppedFiles, useModel } from '../context';
import { byteSize, percent, quantity, shortList } from '../format';
import { startLoading } from '../loading';
import { Bar, Card, FileButton, Problem } from '../parts/elements';
import { Sources } from '../parts/sources';
import { newRun } from '../route';
import { type ChosenFiles, chosenIn, droppedIn } from './chosen_files';
import { type DataList, dataList, type DataState } from './upload';

/** Prefix that tells the ids of uploaded data from names of runs in the list. Names of runs have no slash. */
const DATA = 'data/';

/**
 * The card at the top of the form. `like` is the name of the chosen run, and `data` the id of the chosen upload. If
 * both are empty, the sample data are chosen. Both come from the page's address, so a choice navigates to a new one.
 */
export function ChooseData({ like, data }: { like: string; data: string }): JSX.Element {
  const dashboard = useModel();
  const { dataUpload: upload } = dashboard;
  // The gateway's list of uploads, with its limits. It is null until loaded. Its `problem`, unless empty, is the reason
  // why the gateway cannot store files.
  const [stored, setStored] = useState<DataList | null>(null);
  const runNames = new Set(dashboard.runsForTabs.map(({ run }) => run));
  if (like !== '') runNames.add(like);
  const runs = [...runNames].reverse();
  const entries = stored?.entries.filter(({ phase }) => phase !== 'uploading') ?? [];
  // Load the list again when an upload begins or ends, and when the choice changes, as it does after a deletion.
  useEffect(() => {
    const { api } = dashboard;
    if (api === null) return undefined;
    // A failure needs no message here, because problems of the gateway have a banner above every view.
    return startLoading(
      () => api.get('data', dataList),
      ({ value }) => setStored(value),
    );
  }, [data, upload.isSending]);
  const startUpload = (chosen: ChosenFiles): void =>
    void upload.start(chosen, (id) => dashboard.go({ view: 'new', like: '', data: id }));
  const canUpload = stored !== null && stored.problem === '';
  useDroppedFiles(canUpload ? (_, transfer) => void droppedIn(transfer).then(startUpload) : null, canUpload);
  const choose = (value: string): void => {
    const form = newRun('try');
    dashboard.go(value.startsWith(DATA) ? { ...form, data: value.slice(DATA.length) } : { ...form, like: value });
  };
  return (
    <Card title="Data and model" id="what-from">
      <div class="field">
        <select
          aria-label="Data and model"
          value={data === '' ? like : DATA + data}
          onChange={(event) => choose(event.currentTarget.value)}
        >
          <option value="">Sample data: images of clothes</option>
          {data !== '' && !entries.some(({ id }) => id === data) && <option value={DATA + data}>Your files</option>}
          {entries.map(({ id, name, size }) => (
            <option key={id} value={DATA + id}>
              Your files: {name} ({byteSize(size)})
            </option>
          ))}
          {runs.map((run) => (
            <option key={run} value={run}>
              Same as run {run}
            </option>
          ))}
        </select>
      </div>
      {like !== '' && <Sources run={dashboard.run(like)} />}
      {like === '' && data === '' && <p>Fashion-MNIST has ten classes. fedbus includes 2,000 images and a model.</p>}
      {upload.isSending && <UploadProgress />}
      {like === '' && <Problem>{upload.problemOf(data)}</Problem>}
      {stored !== null && stored.problem !== '' && (
        <p class="lead" id="no-uploads">
          To train on your own data, use a terminal for the first run: {stored.problem}
        </p>
      )}
      {canUpload && !upload.isSending && like === '' && (
        <DropArea isSmall={data !== ''} limits={stored} onChoose={(files) => startUpload(chosenIn(files))}>
          {data !== '' && <DeleteData id={data} onDeleted={() => choose('')} />}
        </DropArea>
      )}
    </Card>
  );
}

function DropArea(props: {
  /** True if data are chosen already. The area then takes less space. */
  isSmall: boolean;
  limits: DataList;
  onChoose: (files: readonly File[]) => void;
  children: JSX.Element | false;
}): JSX.Element {
  const { isSmall, limits, onChoose, children } = props;
  return (
    <div class={isSmall ? 'tools' : 'drop-area'}>
      {!isSmall && (
        <>
          <p>
            <b>Train on your own data</b>
          </p>
          <p class="lead">Drop a table, a folder of photos or texts, or a ZIP file. The gateway stores them.</p>
        </>
      )}
      <span class="tools">
        <FileButton label={isSmall ? 'Other files' : 'Choose files'} onChoose={onChoose} />
        <FileButton label={isSmall ? 'Other folder' : 'Choose a folder'} isFolder onChoose={onChoose} />
        {children}
      </span>
      {!isSmall && (
        <small>
          <span class="wide">CSV, Excel, SPSS, Parquet and other tables, images, texts. </span>Up to{' '}
          {byteSize(limits.max_bytes)} and {quantity(limits.max_files, 'files')}.
        </small>
      )}
    </div>
  );
}

function UploadProgress(): JSX.Element {
  const { sent, size } = useModel().dataUpload;
  const share = size === 0 ? 0 : sent / size;
  return (
    <div id="uploading">
      <p class="lead">
        Uploading: {byteSize(sent)} of {byteSize(size)} ({percent(share)})
      </p>
      <Bar label="Upload" share={share} />
    </div>
  );
}

function questionAbout({ name, files, runs }: DataState): Question {
  let details = `The server deletes ${quantity(files, 'uploaded files')}, and what it has prepared from them.`;
  if (runs.length > 0) details += ` A run keeps its own copy of the examples until you delete it: ${shortList(runs)}.`;
  return { title: `Delete ${name}?`, details, action: 'Delete the files' };
}

function DeleteData({ id, onDeleted }: { id: string; onDeleted: () => void }): JSX.Element {
  const { api } = useModel();
  const [problem, setProblem] = useState('');
  const remove = async (): Promise<void> => {
    setProblem('');
    try {
      // The button appears only after the gateway has listed its uploads, so `api` exists.
      const upload = (await api!.get('data', dataList)).entries.find((entry) => entry.id === id);
      if (upload !== undefined) {
        if (!(await askFirst(questionAbout(upload)))) return;
        await api!.post(`data/${id}/delete`, {}, record({}));
      }
      onDeleted();
    } catch (error) {
      setProblem(messageOf(error));
    }
  };
  return (
    <>
      <button type="button" class="danger" onClick={() => void remove()}>
        Delete these files
      </button>
      {problem !== '' && (
        <span class="problem" role="alert">
          {problem}
        </span>
      )}
    </>
  );
}
