/**
 * Deletes a finished run with its uploads. The run's page disappears when the deletion begins, so the dashboard keeps
 * the state, and `DeletionPage` takes that page's place.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import { messageOf } from '../../training/engine';
import { useModel } from '../context';
import { dataList, type DataState } from '../data/upload';
import { asSentence, byteSize, shortList } from '../format';
import type { Deletion } from '../gateway_state';
import type { OpenRun } from '../model';
import { Banner, ExternalText, Link, Problem } from '../parts/elements';
import { Heading, Notice } from '../parts/heading';

export function DeleteRun({ run }: { run: OpenRun }): JSX.Element {
  const dashboard = useModel();
  const { run: name, has } = run.playback.view;
  const [problem, setProblem] = useState('');
  const ask = async (): Promise<void> => {
    const { entries } = await dashboard.api!.get('data', dataList);
    const uploads = entries.filter(({ runs }) => runs.includes(name));
    const details = <Losses run={name} uploads={uploads} hasLabelList={has.labeller && has.images} />;
    if (!(await askFirst({ title: `Delete run ${name}?`, details, action: 'Delete it for good' }))) return;
    const ownUploads = uploads.filter(({ runs }) => runs.length === 1).map(({ id }) => id);
    await dashboard.deleteRun(name, ownUploads);
  };
  const onClick = (): void => {
    setProblem('');
    ask().catch((error: unknown) => setProblem(asSentence(messageOf(error))));
  };
  return (
    <>
      <button type="button" class="quiet" id="delete-run" onClick={onClick}>
        Delete
      </button>
      <Problem>{problem}</Problem>
    </>
  );
}

function Losses(props: { run: string; uploads: readonly DataState[]; hasLabelList: boolean }): JSX.Element {
  const { run, uploads, hasLabelList } = props;
  return (
    <>
      <p>The server erases the run's events, and the models and examples that no other run uses.</p>
      {uploads.map(({ id, name, size, runs }) => {
        const others = runs.filter((other) => other !== run);
        return (
          <p key={id}>
            Your files{' '}
            <b>
              <ExternalText>{name}</ExternalText>
            </b>{' '}
            ({byteSize(size)}){' '}
            {others.length === 0 ? 'are deleted too' : `stay, as another run uses them: ${shortList(others)}`}.
          </p>
        );
      })}
      {hasLabelList && <p>A list of reviewed labels stays, with small copies of its photos.</p>}
      <p class="lead">
        Its name cannot be used again. Downloads, backups and logs stay. In a terminal:{' '}
        <code>fedbus run delete {run}</code>
      </p>
    </>
  );
}

export function DeletionPage({ run, deletion }: { run: string; deletion: Deletion }): JSX.Element {
  const dashboard = useModel();
  if (deletion.state === 'failed') {
    return (
      <>
        <Heading title={run} />
        <Banner role="alert">
          <b>The deletion may be unfinished.</b> {asSentence(deletion.problem)} Try again, or use{' '}
          <code>fedbus run delete {run}</code>
        </Banner>
        <button type="button" onClick={() => void dashboard.deleteRun(run, deletion.uploads)}>
          Try again
        </button>
      </>
    );
  }
  return (
    <Notice title={run}>
      <span role="status">
        {deletion.state === 'deleted' ? deletion.said : 'Deleting the run. A large one takes minutes …'}
      </span>{' '}
      <Link to={{ view: 'runs' }}>All runs</Link>
    </Notice>
  );
}
