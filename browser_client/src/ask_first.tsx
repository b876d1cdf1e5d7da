/** The question that a page asks before it destroys something. */
import { type ComponentChildren, render } from 'preact';

export interface Question {
  readonly title: string;
  /** What is lost, and what stays. A plain text becomes a paragraph. */
  readonly details: ComponentChildren;
  /** The label of the button that agrees. */
  readonly action: string;
}

const AGREED = 'agreed';

/** Resolve to true if the person agrees. The focus is on "Cancel", so a repeated Enter destroys nothing. */
export async function askFirst({ title, details, action }: Question): Promise<boolean> {
  const dialog = document.createElement('dialog');
  dialog.className = 'ask-first';
  dialog.ariaLabel = title;
  render(
    <form method="dialog">
      <h2>{title}</h2>
      {typeof details === 'string' ? <p>{details}</p> : details}
      <div class="tools">
        <button class="quiet" autofocus>
          Cancel
        </button>
        <button class="danger" value={AGREED}>
          {action}
        </button>
      </div>
    </form>,
    dialog,
  );
  // After the browser's "Back", the question would be about something that is no longer shown.
  const cancel = (): void => dialog.close();
  addEventListener('hashchange', cancel);
  document.body.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener('close', resolve));
  removeEventListener('hashchange', cancel);
  render(null, dialog);
  dialog.remove();
  return dialog.returnValue === AGREED;
}
