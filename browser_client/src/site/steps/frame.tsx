/** The top and the bottom of the page, and the small elements that all steps share. */
import type { ComponentChildren, JSX } from 'preact';
import { askFirst } from '../../ask_first';
import { asSentence } from '../../dashboard/format';
import type { Visit } from '../state/visit';

export const Header = ({ site, children }: { site: string | null; children?: ComponentChildren }): JSX.Element => (
  <header class="top site-top">
    <span class="brand">
      <img src="./icon.svg" width="24" height="24" alt="" />
      fedbus
    </span>
    {children}
    {site !== null && (
      <span class="chip" id="site-name" title="The name under which you take part">
        {site}
      </span>
    )}
  </header>
);

export function Footer({ visit }: { visit: Visit }): JSX.Element {
  const deleteAll = async (): Promise<void> => {
    const title = 'Delete everything in this browser?';
    if (await askFirst({ title, details: <Consequences />, action: 'Delete everything' })) await visit.delete();
  };
  return (
    <footer class="site-bottom">
      <small>Your photos and your list of labels stay on this device.</small>
      <button type="button" class="as-link" id="delete-all" onClick={() => void deleteAll()}>
        Delete everything
      </button>
    </footer>
  );
}

const Consequences = (): JSX.Element => (
  <ul class="sentences">
    <li>Your labels, the small copies of your photos, the model and the link are deleted for good.</li>
    <li>The photos on your device stay as they are.</li>
    <li>A summary that you have sent stays in the shared model. To take it out, first withdraw under “Send”.</li>
    <li>
      <b>If you have sent one, do not send the same photos again, not even in a later run.</b> This browser forgets how
      it has grouped them. By comparing two summaries with different groups, the coordinator could work out single
      photos. In a later run, this page cannot warn you.
    </li>
  </ul>
);

export const Title = ({ children }: { children: ComponentChildren }): JSX.Element => <h1 tabIndex={-1}>{children}</h1>;

/** Without `share`, the bar only shows that work goes on. */
export function Meter({ label, share }: { label: string; share?: number | undefined }): JSX.Element {
  // Preact cannot take the value from a bar that has had one.
  return share === undefined ? (
    <progress key="busy" aria-label={label} />
  ) : (
    <progress aria-label={label} value={share} />
  );
}

export const Sentences = ({ of }: { of: readonly string[] }): JSX.Element => (
  <ul class="sentences">
    {of.map((line) => (
      <li key={line}>{asSentence(line)}</li>
    ))}
  </ul>
);

interface NoteProps {
  readonly id: string;
  /** A `problem` stops the work, and a `caution` does not. */
  readonly kind: 'problem' | 'caution';
  readonly children: ComponentChildren;
}

export const Note = ({ id, kind, children }: NoteProps): JSX.Element => (
  <div class="banner note" id={id} data-kind={kind} role={kind === 'problem' ? 'alert' : 'status'}>
    {children}
  </div>
);
