/** The frame of the page, and its keys. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { asSentence, counted, quantity } from '../dashboard/format';
import { Grid } from './grid';
import { Navigation } from './navigation';
import { Enlarged, Panel } from './panel';
import { ServerLost } from './server_lost';
import type { Session } from './session';
import { type Thumbnails, ThumbnailSource } from './thumbnail';
import { hasDoubts, type View } from './views';
import { titleOf } from './wording';

const EMPTY_VIEWS: Readonly<Record<View['kind'], string>> = {
  unchecked: 'You have checked every photo.',
  all: 'The list has no photos.',
  unlabelled: 'Every photo has a label.',
  checked: 'The photos that you confirm or correct appear here.',
  class: 'No photo has this class.',
};

export const Header = ({ children }: { children?: ComponentChildren }): JSX.Element => (
  <header class="top">
    <span class="brand">
      <img src="./icon.svg" width="24" height="24" alt="" />
      <span class="wide">fedbus</span>
    </span>
    <h1>Review labels</h1>
    {children}
  </header>
);

export function App({ session, thumbnails }: { session: Session; thumbnails: Thumbnails }): JSX.Element {
  const { chosen, failure, problem } = session;
  const grid = useRef<HTMLDivElement>(null);
  const search = useRef<HTMLInputElement>(null);
  const isHandingOver = useRef(false);
  const [isEnlarged, setIsEnlarged] = useState(false);
  const source = useMemo(() => ({ thumbnails, isOnline: failure === null }), [failure === null]);
  const focusGrid = (): void => grid.current!.focus({ preventScroll: true });
  const enlarge = (): void => setIsEnlarged(session.chosen !== null);

  useLayoutEffect(() => {
    focusGrid();
    const onKey = (event: KeyboardEvent): void => {
      const action = actionOf(event, session, { grid: grid.current!, search: search.current, enlarge });
      if (action === null) return;
      event.preventDefault();
      action();
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
  useEffect(() => {
    const warn = (event: Event): void => {
      if (session.unsaved.size > 0 && !isHandingOver.current) event.preventDefault();
    };
    addEventListener('beforeunload', warn);
    return () => removeEventListener('beforeunload', warn);
  }, []);

  const undo = (): void => {
    session.undo();
    focusGrid();
  };
  return (
    <ThumbnailSource.Provider value={source}>
      <Header>
        <span class="actions">
          <SavingChip session={session} />
          <button type="button" class="quiet" id="undo" disabled={!session.canUndo} onClick={undo}>
            Undo <kbd>Ctrl Z</kbd>
          </button>
        </span>
      </Header>
      <main class="review">
        <div class="banners">
          {failure !== null && <ServerLost session={session} onLeave={() => (isHandingOver.current = true)} />}
          {problem !== '' && (
            <p class="banner" data-kind="problem" role="alert" id="file-problem">
              {problem}
            </p>
          )}
        </div>
        <div class="photos">
          <Summary session={session} />
          {chosen === null && <p class="empty">{EMPTY_VIEWS[session.view.kind]}</p>}
          <Grid session={session} element={grid} onEnlarge={enlarge} />
          <p class="last-step" role="status">
            {session.said || 'Choose a photo, and then its class.'}
          </p>
        </div>
        {chosen !== null && (
          <Panel session={session} photo={chosen} search={search} onEnlarge={enlarge} onDone={focusGrid} />
        )}
        <Navigation session={session} onDone={focusGrid} />
      </main>
      {isEnlarged && chosen !== null && <Enlarged photo={chosen} onClose={() => setIsEnlarged(false)} />}
    </ThumbnailSource.Provider>
  );
}

export const Failure = ({ message }: { message: string }): JSX.Element => (
  <p class="banner" data-kind="problem" role="alert">
    {asSentence(message)}
  </p>
);

function Summary({ session: { corrections, counts, review, view, shown } }: { session: Session }): JSX.Element {
  const order = hasDoubts(review.photos, corrections) ? 'The most doubtful photos come first. ' : '';
  return (
    <div class="summary">
      <h2>
        <bdi>{titleOf(view)}</bdi> <small>{quantity(shown.length, 'photos')}</small>
      </h2>
      <small class="source">
        <code>{review.file}</code> from <bdi>{review.run}</bdi>
      </small>
      <p class="lead" id="progress">
        {counts.corrected + counts.confirmed === 0 ? (
          `${order}Confirm or correct labels, and the next run trains with them.`
        ) : (
          <>
            <b>
              {counted(counts.corrected)} corrected, {counted(counts.confirmed)} confirmed.
            </b>{' '}
            Each new run on these photos trains with them.
          </>
        )}
      </p>
    </div>
  );
}

function SavingChip({ session: { unsaved, failure } }: { session: Session }): JSX.Element {
  let [kind, text] = ['completed', 'saved'];
  if (unsaved.size > 0) [kind, text] = ['running', 'saving'];
  if (failure !== null) [kind, text] = ['lost', unsaved.size > 0 ? `${counted(unsaved.size)} unsaved` : 'disconnected'];
  return (
    <span class="chip" id="saving" data-kind={kind}>
      {text}
    </span>
  );
}

interface Controls {
  readonly grid: HTMLElement;
  readonly search: HTMLInputElement | null;
  readonly enlarge: () => void;
}

/** Return what a key does, or null if it is the browser's. Single keys count only while the grid has the focus. */
function actionOf(event: KeyboardEvent, session: Session, { grid, search, enlarge }: Controls): (() => void) | null {
  const { key, target } = event;
  const { chosen, choices, review, corrections } = session;
  if (event.ctrlKey || event.metaKey) {
    const isUndo = key === 'z' && !(target instanceof HTMLInputElement);
    if (!isUndo) return null;
    // Undone steps cannot be restored, so holding the keys undoes only one.
    return event.repeat ? () => {} : () => session.undo();
  }
  const isInGrid = target === grid || target === document.body;
  if (!isInGrid || event.altKey || chosen === null) return null;
  // A key that is held down must not label photos that the person has not seen.
  if (event.repeat && /^(Enter|[1-9])$/.test(key)) return () => {};
  if (key === 'Enter') return () => session.confirm();
  if (key === 'Delete' || key === 'Backspace') return () => session.takeBack();
  if (key === ' ') return enlarge;
  if (key === '/') return () => search?.focus();
  if (/^[1-9]$/.test(key)) {
    const label = choices.for(chosen, review.photos, corrections)[Number(key) - 1];
    return label === undefined ? null : () => session.correct(label);
  }
  // The browser then types the letter into the field.
  if (/^[\p{L}0]$/u.test(key)) search?.focus();
  return null;
}
