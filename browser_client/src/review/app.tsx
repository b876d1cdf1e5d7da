/** The frame of the page. */
import type { ComponentChildren, JSX } from 'preact';
import { useRef } from 'preact/hooks';
import { asSentence } from '../dashboard/format';
import { Saving, useWarningOnLeaving } from './saving';
import { ServerLost } from './server_lost';
import type { Session } from './session';
import type { Thumbnails } from './thumbnail';
import { Workspace } from './workspace';

export const Header = ({ children }: { children?: ComponentChildren }): JSX.Element => (
  <header class="top review-top">
    <span class="brand">
      <img src="./icon.svg" width="24" height="24" alt="" />
      <span class="wide">fedbus</span>
    </span>
    <h1>Review labels</h1>
    {children}
  </header>
);

export function App({ session, thumbnails }: { session: Session; thumbnails: Thumbnails }): JSX.Element {
  const grid = useRef<HTMLDivElement>(null);
  const isHandingOver = useRef(false);
  useWarningOnLeaving(() => session.unsaved.size > 0 && !isHandingOver.current);
  const lost = <ServerLost session={session} onLeave={() => (isHandingOver.current = true)} />;
  return (
    <>
      <Header>
        <Saving session={session} grid={grid} />
      </Header>
      <main class="filled">
        <Workspace {...{ session, thumbnails, grid }} failure={lost} />
      </main>
    </>
  );
}

export const Failure = ({ message }: { message: string }): JSX.Element => (
  <p class="banner" data-kind="problem" role="alert">
    {asSentence(message)}
  </p>
);
