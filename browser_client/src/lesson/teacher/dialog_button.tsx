/** A button that opens a dialog. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';

interface DialogProps {
  readonly label: string;
  readonly title: string;
  readonly children: ComponentChildren;
}

export function DialogButton(props: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const [isOpen, setOpen] = useState(false);
  // The dialog is rendered only while it is open, so this does nothing after it has closed.
  useEffect(() => dialog.current?.showModal(), [isOpen]);
  return (
    <>
      <button type="button" class="quiet" onClick={() => setOpen(true)}>
        {props.label}
      </button>
      {isOpen && (
        <dialog ref={dialog} aria-label={props.title} onClose={() => setOpen(false)}>
          <h2>{props.title}</h2>
          {props.children}
          <div class="buttons">
            <button type="button" class="quiet" onClick={() => dialog.current!.close()}>
              Close
            </button>
          </div>
        </dialog>
      )}
    </>
  );
}
