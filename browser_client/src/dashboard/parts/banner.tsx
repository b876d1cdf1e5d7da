/** A banner above every view if the gateway denies access, is unreachable or does not respond. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { useModel } from '../context';
import { asSentence } from '../format';

export function LinkBanner(): JSX.Element | null {
  const { link } = useModel();
  if (link.state === 'refused') return <Refused code={link.code} problem={link.problem} />;
  if (link.state !== 'lost') return null;
  return (
    <p class="banner" data-kind="problem" role="alert" id="lost">
      <b>{asSentence(link.problem)}</b> The dashboard shows the last data it received. It tries to reconnect every few
      seconds and then loads what it has missed.
    </p>
  );
}

/** Ask for another token. It is passed in the address, which the dashboard reads after a reload. */
function Refused({ code, problem }: { code: string; problem: string }): JSX.Element {
  const [token, setToken] = useState('');
  const submit = (event: Event): void => {
    event.preventDefault();
    location.hash = `#token=${encodeURIComponent(token.trim())}`;
    location.reload();
  };
  return (
    <form class="banner" data-kind="problem" id="refused-token" onSubmit={submit}>
      <p role="alert">
        <b>The gateway denied access:</b> {problem} (<code>{code}</code>)
      </p>
      <p>
        Open the address that <code>fedbus dashboard</code> prints, or enter a token:
      </p>
      <span class="tools">
        <input
          type="password"
          autocomplete="off"
          aria-label="Token"
          value={token}
          onInput={(event) => setToken(event.currentTarget.value)}
        />
        <button type="submit" disabled={token.trim() === ''}>
          Use this token
        </button>
      </span>
    </form>
  );
}
