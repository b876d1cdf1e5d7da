/** What the owner must know in every step. */
import type { JSX } from 'preact';
import { asSentence, quantity } from '../../dashboard/format';
import type { Site } from '../state/site';
import { Note } from './frame';
import { Reload } from './notices';

export function Banners({ site }: { site: Site }): JSX.Element {
  const { refusal, end, isRewound } = site.state;
  const hasPhotos = site.album.count > 0;
  return (
    <div class="notes-on-top">
      {refusal !== null && (
        <Note id="refused" kind="problem">
          <p>{asSentence(refusal.message)}</p>
          {refusal.mayReload && <Reload />}
        </Note>
      )}
      {site.isOffline && site.step !== 'label' && (
        <Note id="offline" kind="caution">
          <p>
            <b>No connection.</b> {hasPhotos && 'You can go on labelling. '}This page connects again by itself.
          </p>
        </Note>
      )}
      {end !== null && (
        <Note id="ended" kind="caution">
          <p>{asSentence(end.message)}</p>
        </Note>
      )}
      {isRewound && end === null && (
        <Note id="rewound" kind="caution">
          <p>The coordinator has gone back to a backup, so its model may be older than one that you have seen.</p>
        </Note>
      )}
      {site.wasCleared && !hasPhotos && (
        <Note id="cleared" kind="caution">
          <p>
            <b>The browser has deleted your earlier photos and labels.</b> Browsers do that when space runs low, or when
            their data are cleared.
          </p>
        </Note>
      )}
      {site.problem !== '' && (
        <Note id="site-problem" kind="problem">
          <p>{site.problem}</p>
        </Note>
      )}
      {site.step === 'label' && <NotesOnFiles site={site} />}
    </div>
  );
}

/** The page has gone on by itself, so the owner has not seen what the pass had to say. */
function NotesOnFiles({ site }: { site: Site }): JSX.Element | null {
  const { adding } = site;
  if (!adding.isReportNew) return null;
  const unread = adding.report.unreadable.reduce((sum, { paths }) => sum + paths.length, 0);
  const notes = [...adding.report.notes, ...(site.album.listed?.notes ?? [])];
  if (unread === 0 && notes.length === 0) return null;
  return (
    <Note id="notes-on-files" kind="caution">
      <p>{unread > 0 ? `${quantity(unread, 'files')} could not be read.` : asSentence(notes[0]!)}</p>
      <button type="button" class="as-link" onClick={() => site.go('photos')}>
        Details
      </button>
      <button type="button" class="as-link" onClick={() => adding.dismissReport()}>
        Close
      </button>
    </Note>
  );
}
