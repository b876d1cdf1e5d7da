/** The chosen photo as large as the screen allows. The keys of the grid work here too. */
import type { JSX, RefObject } from 'preact';
import { useLayoutEffect } from 'preact/hooks';
import type { ListedPhoto } from '../schemas/generated/review';
import { KEYED_CHOICES } from './choices';
import { ClassButtons } from './class_buttons';
import { About } from './panel';
import type { Session } from './session';
import { Thumbnail } from './thumbnail';

const STEPS: Readonly<Record<string, number>> = {
  ArrowLeft: -1,
  ArrowUp: -1,
  ArrowRight: 1,
  ArrowDown: 1,
  Home: -Infinity,
  End: Infinity,
};

interface Props {
  session: Session;
  photo: ListedPhoto;
  dialog: RefObject<HTMLDialogElement | null>;
  onClose: () => void;
}

export function Enlarged({ session, photo, dialog, onClose }: Props): JSX.Element {
  useLayoutEffect(() => {
    dialog.current!.showModal();
    dialog.current!.focus();
  }, []);
  const close = (): void => dialog.current!.close();
  const move = (event: KeyboardEvent): void => {
    const step = STEPS[event.key];
    if (step === undefined || event.altKey) return;
    event.preventDefault();
    session.choose(session.position + step);
  };
  const onClick = (click: MouseEvent): void => {
    const isOnButton = (click.target as Element).closest('button') !== null;
    if (!isOnButton) close();
  };
  const classes = session.choices.for(photo, session.review.photos, session).slice(0, KEYED_CHOICES);
  return (
    <dialog
      class="enlarged"
      ref={dialog}
      tabIndex={-1}
      aria-label={photo.file}
      onKeyDown={move}
      {...{ onClose, onClick }}
    >
      <Thumbnail photo={photo.id} isLarge />
      <div class="tools">
        <About session={session} photo={photo} />
        <button type="button" class="quiet" onClick={close}>
          Close <kbd>Space</kbd>
        </button>
      </div>
      <ClassButtons session={session} photo={photo} classes={classes} onGive={(name) => session.correct(name)} />
    </dialog>
  );
}
