/** The frame around every view of the dashboard. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { returnToLogin } from '../tab/login';
import { ModelContext, useModel } from './context';
import { asSentence, percent } from './format';
import type { GatewayLink } from './gateway_state';
import type { Model } from './model';
import { NO_GATEWAY } from './obstacles';
import { Banner, Chip, Link } from './parts/elements';
import { Remedy } from './parts/remedy';
import { Scrubber } from './parts/scrubber';
import { type Route, runOf } from './route';
import { View } from './view';

export function App({ model }: { model: Model }): JSX.Element {
  const run = runOf(model.route);
  const isLimited = model.isOnlyTraining || model.isViewer;
  const mayCompare = !isLimited && (model.sweep === null || model.comparable.length > 1);
  return (
    <ModelContext.Provider value={model}>
      <a class="skip" href="#main" onClick={skip}>
        Skip to content
      </a>
      <header class="top">
        <Link to={{ view: 'runs' }} class="brand" aria-label="fedbus">
          <Logo />
          <span>fedbus</span>
        </Link>
        <nav aria-label="Main">
          {model.sweep !== null && <NavLink to={{ view: 'sweep' }}>Sweep</NavLink>}
          {!model.isOnlyTraining && <NavLink to={{ view: 'runs' }}>Runs</NavLink>}
          {mayCompare && <NavLink to={{ view: 'compare', runs: run === null ? [] : [run] }}>Compare</NavLink>}
          {model.tab !== null && !model.mayNot('tasks') && <NavLink to={{ view: 'train' }}>Take part</NavLink>}
        </nav>
        {model.sweep === null && <StatusChip />}
      </header>
      <main id="main" tabIndex={-1}>
        <ConnectionBanner />
        {model.hasHigherLogin && <OtherLogin />}
        <FaultBanners />
        <DropZone />
        <View route={model.route} />
      </main>
      {run !== null && <Scrubber playback={model.run(run).playback} />}
    </ModelContext.Provider>
  );
}

/** Move the focus by script, because following a link to `#main` would replace the current view's URL. */
function skip(event: Event): void {
  event.preventDefault();
  document.getElementById('main')?.focus();
}

/** The icon as inline SVG, because a report is a single file. */
const Logo = (): JSX.Element => (
  <svg viewBox="0 0 32 32" width="24" height="24" aria-hidden="true">
    <rect width="32" height="32" rx="8" fill="#4f46e5" />
    <path d="M16 16 8 9M16 16l9-6M16 16l-5 9M16 16l8 7" stroke="#fff" stroke-width="2" />
    <path
      d="M12 16a4 4 0 108 0 4 4 0 10-8 0M5.5 9a2.5 2.5 0 105 0 2.5 2.5 0 10-5 0M22.5 10a2.5 2.5 0 105 0 2.5 2.5 0 10-5 0M8.5 25a2.5 2.5 0 105 0 2.5 2.5 0 10-5 0M21.5 23a2.5 2.5 0 105 0 2.5 2.5 0 10-5 0"
      fill="#fff"
    />
  </svg>
);

/** Return the view whose link in the header is highlighted while `view` is shown. */
function sectionOf(view: Route['view']): Route['view'] {
  if (view === 'own') return 'train';
  return ['compare', 'sweep', 'train'].includes(view) ? view : 'runs';
}

function NavLink({ to, children }: { to: Route; children: string }): JSX.Element {
  const { route } = useModel();
  return (
    <Link to={to} aria-current={sectionOf(route.view) === sectionOf(to.view) ? 'page' : undefined}>
      {children}
    </Link>
  );
}

/** Accept files dropped on any view. Without this, the browser would navigate to the file. */
function DropZone(): JSX.Element | null {
  const model = useModel();
  const [isOver, setIsOver] = useState(false);
  useEffect(() => {
    const hover = (event: DragEvent): void => {
      event.preventDefault();
      setIsOver(event.type === 'dragover');
    };
    const drop = (event: DragEvent): void => {
      hover(event);
      const files = [...(event.dataTransfer?.files ?? [])];
      if (files.length === 0) return;
      // The current view can claim dropped files, such as data to upload. Otherwise, they are recordings of runs.
      if (model.onDroppedFiles !== null) model.onDroppedFiles(files, event.dataTransfer!);
      else void model.openFiles(files);
    };
    const handlers = { dragover: hover, dragleave: hover, drop } as const;
    for (const [name, handler] of Object.entries(handlers)) addEventListener(name as 'drop', handler);
    return () => {
      for (const [name, handler] of Object.entries(handlers)) removeEventListener(name as 'drop', handler);
    };
  }, [model]);
  if (isOver) return <div class="dropping">Drop it here</div>;
  return <Banner role="alert">{model.fileProblem}</Banner>;
}

/** A banner above every view if the gateway denies access, is unreachable or does not respond. */
function ConnectionBanner(): JSX.Element | null {
  const model = useModel();
  const { link } = model;
  // A token for one run belongs to a website's visitor, who can start nothing.
  const showsRemedy = !model.me?.run && !showsRunStatus(model);
  if (link.state === 'refused') return <Refused code={link.code} problem={link.problem} />;
  if (link.state !== 'lost') return null;
  return (
    <Banner role="alert" id="lost">
      <b>{asSentence(link.problem)}</b> The dashboard shows the last data it received. It tries to reconnect every few
      seconds and then loads what it has missed. {showsRemedy && <Remedy obstacle={NO_GATEWAY} />}
    </Banner>
  );
}

const OtherLogin = (): JSX.Element => (
  <p class="banner" id="other-login">
    This tab uses a link that allows less than your login.{' '}
    <button type="button" class="mini" onClick={returnToLogin}>
      Use my login
    </button>
  </p>
);

/** Return whether the page is that of an open run, whose status names faults and remedies itself. */
function showsRunStatus(model: Model): boolean {
  if (model.route.view !== 'run') return false;
  const { view, isLive } = model.run(model.route.run).playback;
  return isLive && view.started_at !== null && view.finished_at === null;
}

function FaultBanners(): JSX.Element | null {
  const model = useModel();
  if (showsRunStatus(model)) return null;
  return (
    <>
      {model.faults.map((fault) => (
        <Banner role="alert" key={fault.problem}>
          <b>{asSentence(fault.problem)}</b> <Remedy obstacle={fault} />
        </Banner>
      ))}
    </>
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

const LINK_TEXTS: Readonly<Record<GatewayLink['state'], string>> = {
  connecting: 'connecting',
  open: 'connected',
  none: 'from file',
  refused: 'no access',
  lost: 'disconnected',
};

/** The status in the header: the training progress of this tab, or the connection to the gateway. */
function StatusChip(): JSX.Element {
  const { tab, link, faults } = useModel();
  const participation = tab?.participation ?? null;
  if (participation !== null && participation.state !== 'idle') {
    const { current } = participation.view;
    const share = current?.stage === 'uploading' ? 1 : (current?.progress?.share ?? 0);
    return (
      <Link to={{ view: 'train' }}>
        <Chip kind={participation.state}>
          {current === null ? (
            <>
              <span class="wide">this tab: </span>
              {participation.state}
            </>
          ) : (
            <>
              training <span class="wide">{current.task.user} </span>
              {percent(share)}
            </>
          )}
        </Chip>
      </Link>
    );
  }
  if (faults.length > 0) return <Chip kind="held up">held up</Chip>;
  return <Chip kind={link.state}>{LINK_TEXTS[link.state]}</Chip>;
}
