/** The views, the grid and the chosen photo. The review page shows them, and so does a site in a browser. */
import type { ComponentChildren, JSX, RefObject } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { Enlarged } from './enlarged';
import { Grid } from './grid';
import { actionOf } from './keys';
import { Navigation } from './navigation';
import { Panel } from './panel';
import { Progress } from './progress';
import { Saving } from './saving';
import type { Session } from './session';
import { Stranded } from './stranded';
import { type Thumbnails, ThumbnailSource } from './thumbnail';
import type { View } from './views';

/** Milliseconds between attempts to reach a server that has failed. */
const RETRY_MS = 3_000;
const EMPTY_VIEWS: Readonly<Record<View['kind'], string>> = {
  unchecked: 'You have checked every photo.',
  all: 'The list has no photos.',
  unlabelled: 'Every photo has a label.',
  checked: 'The photos that you confirm or correct appear here.',
  class: 'No photo has this class.',
  tests: 'The list has no test photos.',
};

interface Props {
  session: Session;
  thumbnails: Thumbnails;
  grid: RefObject<HTMLDivElement | null>;
  /** The banner for `session.failure`. */
  failure: ComponentChildren;
  /** Whether this is a site in a browser. It has no CSV file, and no header with undo. */
  isInTab?: boolean;
  /** While this is false, all keys are left to the surrounding page. */
  isActive?: boolean;
}

export function Workspace({
  session,
  thumbnails,
  grid,
  failure,
  isInTab = false,
  isActive = true,
}: Props): JSX.Element {
  const { chosen, problem } = session;
  const hasFailed = session.failure !== null;
  const root = useRef<HTMLDivElement>(null);
  const field = useRef<HTMLInputElement>(null);
  const dialog = useRef<HTMLDialogElement>(null);
  const [isEnlarged, setIsEnlarged] = useState(false);
  const source = useMemo(() => ({ thumbnails, isOnline: !hasFailed }), [hasFailed]);
  const focusGrid = (): void => grid.current!.focus({ preventScroll: true });
  const enlarge = (): void => setIsEnlarged(session.chosen !== null);

  useLayoutEffect(() => {
    if (!isActive) return setIsEnlarged(false);
    focusGrid();
    const toggleSize = (): void => (dialog.current?.open ? dialog.current.close() : enlarge());
    const search = (): void => {
      dialog.current?.close();
      field.current?.focus();
    };
    const onKey = (event: KeyboardEvent): void => {
      if (isForOthers(event, root.current!)) return;
      const isOnPhotos = [grid.current, dialog.current, document.body].includes(event.target as HTMLElement);
      const action = actionOf(event, session, { isOnPhotos, toggleSize, search });
      if (action === null) return;
      event.preventDefault();
      action();
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, [isActive]);
  useEffect(() => {
    if (!hasFailed) return undefined;
    const timer = setInterval(() => void session.retry(), RETRY_MS);
    return () => clearInterval(timer);
  }, [hasFailed]);

  return (
    <ThumbnailSource.Provider value={source}>
      <div class="review" ref={root}>
        <div class="banners">
          {hasFailed && failure}
          {problem !== '' && (
            <p class="banner" data-kind="problem" role="alert" id="file-problem">
              {problem}
            </p>
          )}
          {session.stranded.size > 0 && <Stranded session={session} onDone={focusGrid} />}
        </div>
        <div class="photos">
          <Progress session={session} isInTab={isInTab} />
          {chosen === null && <p class="empty">{EMPTY_VIEWS[session.view.kind]}</p>}
          <Grid session={session} element={grid} onEnlarge={enlarge} />
          <div class="below">
            <p class="last-step" role="status">
              {session.said || 'Choose a photo, and then its class.'}
            </p>
            {isInTab && <Saving session={session} grid={grid} isInTab />}
          </div>
        </div>
        {chosen !== null && (
          <Panel session={session} photo={chosen} field={field} onEnlarge={enlarge} onDone={focusGrid} />
        )}
        <Navigation session={session} onDone={focusGrid} />
        {isEnlarged && chosen !== null && (
          <Enlarged session={session} photo={chosen} dialog={dialog} onClose={() => setIsEnlarged(false)} />
        )}
      </div>
    </ThumbnailSource.Provider>
  );
}

/** Return whether a key belongs to a dialog or a field of the surrounding page. */
function isForOthers({ target }: KeyboardEvent, root: Element): boolean {
  const dialogs = [...document.querySelectorAll('dialog[open]')];
  const field = target instanceof Element ? target.closest('input, textarea') : null;
  return [...dialogs, field].some((element) => element !== null && !root.contains(element));
}
