/** The first step: the invitation, the pass over the chosen photos, and what has come of it. */
import type { JSX } from 'preact';
import { asSentence, counted, quantity } from '../../dashboard/format';
import type { Unreadable } from '../pass/unreadable';
import type { Site } from '../state/site';
import { Choosing } from './choosing';
import { Note, Sentences, Title } from './frame';
import { Invitation, WhoAsks } from './invitation';
import { Passing } from './passing';
import { Withdrawal } from './send';

/** A folder can have thousands of files of one unreadable kind. */
const MOST_NAMES = 200;

export function PhotosStep({ site }: { site: Site }): JSX.Element {
  const { adding, album } = site;
  if (adding.activity !== null) return <Passing site={site} activity={adding.activity} />;
  return (
    <div class="sheet">
      {adding.problem !== '' && (
        <Note id="pass-problem" kind="problem">
          <p>{adding.problem}</p>
        </Note>
      )}
      {album.outdated > 0 && (
        <Note id="outdated" kind="caution">
          <p>
            This run looks at photos in another way than the last one. Choose your{' '}
            {quantity(album.outdated, 'earlier photos')} again. Their labels are kept.
          </p>
        </Note>
      )}
      {site.state.lacksGroups && site.maySend && (
        <Note id="sent-before" kind="caution">
          <p>
            <b>A summary was sent with this link before, which this browser does not know.</b> You can use the shared
            model here. To send again, you need other photos than those.
          </p>
          {site.state.decision === 'withdrawn' && (
            <p>You have withdrawn. The next model is made without your summary.</p>
          )}
          <Withdrawal site={site} />
        </Note>
      )}
      {album.count === 0 ? <Invitation site={site} /> : <Overview site={site} />}
      <Report site={site} />
    </div>
  );
}

function Overview({ site }: { site: Site }): JSX.Element {
  const { album, adding } = site;
  const { labelled, held_out: heldOut } = album.listed!;
  const { unfinished } = adding.report;
  const photos = quantity(album.count, 'photos');
  return (
    <>
      <Title>
        <span id="photo-count">{photos}</span> {album.count === 1 ? 'is' : 'are'} ready
      </Title>
      <p class="intro">
        {labelled > 0 && `${counted(labelled)} of them have a label from their folder. `}
        {heldOut > 0 && `${counted(heldOut)} are set aside to test the model. `}
        {unfinished === null && 'You can add more at any time.'}
      </p>
      {unfinished !== null && (
        <Note id="unfinished" kind="caution">
          <p>
            <b>Not all of the {quantity(unfinished, 'files')} that you chose are done.</b> To continue, choose them
            again. Those that are done are skipped.
          </p>
        </Note>
      )}
      {unfinished === null && site.state.decision === 'undecided' && <WhoAsks site={site} />}
      {site.mayAddPhotos && <Choosing site={site} isMain={unfinished !== null} />}
      <div class="tools onward">
        <button
          type="button"
          id="go-on"
          class={unfinished === null ? 'large' : 'large quiet'}
          onClick={() => site.go('label')}
        >
          {unfinished === null ? 'Label photos' : `Go on with ${photos}`}
        </button>
      </div>
    </>
  );
}

function Report({ site }: { site: Site }): JSX.Element | null {
  const { unreadable, notes: onFiles } = site.adding.report;
  const notes = [...onFiles, ...(site.album.listed?.notes ?? [])];
  const count = unreadable.reduce((sum, { paths }) => sum + paths.length, 0);
  return (
    <>
      {count > 0 && (
        <section class="card" id="unreadable">
          <h2>{quantity(count, 'files')} could not be read</h2>
          {unreadable.map((files) => (
            <Files key={files.cause} files={files} isOpen={count <= 10} />
          ))}
        </section>
      )}
      {notes.length > 0 && (
        <section class="card" id="file-notes">
          <h2>About your files</h2>
          <Sentences of={notes} />
        </section>
      )}
    </>
  );
}

const Files = ({ files: { problem, advice, paths }, isOpen }: { files: Unreadable; isOpen: boolean }): JSX.Element => (
  <details open={isOpen}>
    <summary>
      {quantity(paths.length, 'files')}: {problem}. <span class="soft">{asSentence(advice)}</span>
    </summary>
    <ul class="file-names">
      {paths.slice(0, MOST_NAMES).map((path, index) => (
        <li key={index}>
          <bdi>{path}</bdi>
        </li>
      ))}
      {paths.length > MOST_NAMES && <li>and {counted(paths.length - MOST_NAMES)} more</li>}
    </ul>
  </details>
);
