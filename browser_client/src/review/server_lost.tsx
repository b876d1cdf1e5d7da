/** The banner for a server that has ended, as that of `fedbus demo` does with its run. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { asSentence, quantity } from '../dashboard/format';
import type { Session } from './session';
import { type Unsaved, withCorrections } from './unsaved';

function stateOf({ size, isOnlyInTab }: Unsaved): string {
  if (size === 0) return 'All your labels are saved.';
  const labels = quantity(size, 'unsaved labels');
  if (isOnlyInTab) return `The browser's storage is full, so keep this tab open. It has ${labels}, and tries again.`;
  return `This browser keeps ${labels}, and tries again.`;
}

export function ServerLost({ session, onLeave }: { session: Session; onLeave: () => void }): JSX.Element {
  const { unsaved, review } = session;
  const [address, setAddress] = useState('');
  const target = withCorrections(address, unsaved.all);
  const submit = (event: Event): void => {
    event.preventDefault();
    if (target === null) return;
    onLeave();
    // On the same port, the new page finds the corrections in the storage.
    location.assign(new URL(target).origin === location.origin ? address.trim() : target);
  };
  return (
    <form class="banner" data-kind="problem" id="lost" onSubmit={submit}>
      <p role="alert">
        <b>{asSentence(session.failure ?? '')}</b> {stateOf(unsaved)}{' '}
        {review.is_at_site ? 'If the site has stopped or restarted' : 'If the server has ended'}, run{' '}
        <code>{review.command}</code>, and open its address in this browser, or paste it here.
      </p>
      <span class="tools">
        <input
          aria-label="New address"
          placeholder="http://127.0.0.1:…/review.html#token=…"
          autocomplete="off"
          aria-invalid={address !== '' && target === null}
          value={address}
          onInput={(event) => setAddress(event.currentTarget.value)}
        />
        <button type="submit" disabled={target === null}>
          Continue there
        </button>
      </span>
    </form>
  );
}
