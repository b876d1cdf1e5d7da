/** The frame of the page. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { asSentence, counted } from '../dashboard/format';
import { Enlarged } from './enlarged';
import { Grid } from './grid';
import { actionOf } from './keys';
import { Navigation } from './navigation';
import { Panel } from './panel';
import { Progress } from './progress';
import { ServerLost } from './server_lost';
import type { Session } from './session';
import { Stranded } from './stranded';
import { type Thumbnails, ThumbnailSource } from './thumbnail';
import type { View } from './views';

const EMPTY_VIEWS: Readonly<Record<View['kind'], string>> = {
  unchecked: 'You have checked every photo.',
  all: 'The list has no photos.',
  unlabelled: 'Every photo has a label.',
  checked: 'The photos that you confirm or correct appear here.',
  class: 'No photo has this class.',
  tests: 'The list has no test photos.',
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
  const field = useRef<HTMLInputElement>(null);
  const dialog = useRef<HTMLDialogElement>(null);
  const isHandingOver = useRef(false);
  const [isEnlarged, setIsEnlarged] = useState(false);
  const source = useMemo(() => ({ thumbnails, isOnline: failure === null }), [failure === null]);
  const focusGrid = (): void => grid.current!.focus({ preventScroll: true });
  const enlarge = (): void => setIsEnlarged(session.chosen !== null);

  useLayoutEffect(() => {
    focusGrid();
    const toggleSize = (): void => (dialog.current?.open ? dialog.current.close() : enlarge());
    const search = (): void => {
      dialog.current?.close();
      field.current?.focus();
    };
    const onKey = (event: KeyboardEvent): void => {
      const isOnPhotos = [grid.current, dialog.current, document.body].includes(event.target as HTMLElement);
      const action = actionOf(event, session, { isOnPhotos, toggleSize, search });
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
          {session.stranded.size > 0 && <Stranded session={session} onDone={focusGrid} />}
        </div>
        <div class="photos">
          <Progress session={session} />
          {chosen === null && <p class="empty">{EMPTY_VIEWS[session.view.kind]}</p>}
          <Grid session={session} element={grid} onEnlarge={enlarge} />
          <p class="last-step" role="status">
            {session.said || 'Choose a photo, and then its class.'}
          </p>
        </div>
        {chosen !== null && (
          <Panel session={session} photo={chosen} field={field} onEnlarge={enlarge} onDone={focusGrid} />
        )}
        <Navigation session={session} onDone={focusGrid} />
      </main>
      {isEnlarged && chosen !== null && (
        <Enlarged session={session} photo={chosen} dialog={dialog} onClose={() => setIsEnlarged(false)} />
      )}
    </ThumbnailSource.Provider>
  );
}

export const Failure = ({ message }: { message: string }): JSX.Element => (
  <p class="banner" data-kind="problem" role="alert">
    {asSentence(message)}
  </p>
);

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
