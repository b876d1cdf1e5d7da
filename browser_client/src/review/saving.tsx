/** Shows whether the labels are saved, and offers undo. */
import type { JSX, RefObject } from 'preact';
import { useEffect } from 'preact/hooks';
import { counted } from '../dashboard/format';
import type { Session } from './session';

interface Props {
  session: Session;
  /** It gets the keyboard after an undo. */
  grid: RefObject<HTMLElement | null>;
  isInTab?: boolean;
}

export function Saving({ session, grid, isInTab = false }: Props): JSX.Element {
  const undo = (): void => {
    session.undo();
    grid.current!.focus({ preventScroll: true });
  };
  const [kind, text] = stateOf(session, isInTab);
  return (
    <span class="actions">
      <span class="chip" id="saving" data-kind={kind}>
        {text}
      </span>
      <button type="button" class="quiet" id="undo" disabled={!session.canUndo} onClick={undo}>
        Undo <kbd>Ctrl Z</kbd>
      </button>
    </span>
  );
}

function stateOf({ unsaved, failure }: Session, isInTab: boolean): [kind: string, text: string] {
  if (unsaved.size > 0) return failure === null ? ['running', 'saving'] : ['lost', `${counted(unsaved.size)} unsaved`];
  return failure === null || isInTab ? ['completed', 'saved'] : ['lost', 'disconnected'];
}

/** Let the browser ask before the page closes, while `isNeeded` holds. */
export function useWarningOnLeaving(isNeeded: () => boolean): void {
  useEffect(() => {
    const warn = (event: Event): void => {
      if (isNeeded()) event.preventDefault();
    };
    addEventListener('beforeunload', warn);
    return () => removeEventListener('beforeunload', warn);
  }, []);
}
