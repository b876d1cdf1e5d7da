/** What the page shows instead of a step: while it opens or waits for a run, and when it cannot go on. */
import type { ComponentChildren, JSX } from 'preact';
import { asSentence, byteSize } from '../../dashboard/format';
import { downloadBytes } from '../python/start';
import type { Site } from '../state/site';
import type { Visit } from '../state/visit';
import { Footer, Header, Meter, Title } from './frame';

function Notice({ id, title, children }: { id: string; title: string; children?: ComponentChildren }): JSX.Element {
  return (
    <section class="notice" id={id} aria-live="polite">
      <Title>{title}</Title>
      {children}
    </section>
  );
}

/** The page without an open site. */
export function Outside({ visit }: { visit: Visit }): JSX.Element {
  const { stage, login } = visit;
  return (
    <>
      <Header site={stage.kind === 'deleted' ? null : (login?.site ?? null)} />
      <main class="step" data-step={stage.kind}>
        <Reason visit={visit} />
      </main>
      {stage.kind === 'stopped' && login !== null && <Footer visit={visit} />}
    </>
  );
}

function Reason({ visit }: { visit: Visit }): JSX.Element {
  const { stage } = visit;
  switch (stage.kind) {
    case 'stopped':
      return (
        <Notice id="stopped" title={stage.title}>
          <p>{stage.message}</p>
          {stage.mayReload && <Reload />}
        </Notice>
      );
    case 'offline':
      return (
        <Notice id="unreachable" title="No connection">
          <p>The coordinator cannot be reached. Check your connection. This page tries again by itself.</p>
        </Notice>
      );
    case 'other tab':
      return (
        <Notice id="other-tab" title="This page is open in another tab">
          <p>Only one tab at a time can work with your photos. Your labels are kept, whichever you use.</p>
          <button type="button" id="use-here" onClick={() => void visit.open({ takeOver: true })}>
            Use this tab
          </button>
        </Notice>
      );
    case 'deleted':
      return (
        <Notice id="deleted" title="Everything is deleted">
          <p>This browser holds none of your photos and labels any more. To begin again, open your link.</p>
        </Notice>
      );
    default:
      return (
        <Notice id="opening" title={stage.kind === 'deleting' ? 'Deleting…' : 'Getting ready…'}>
          <Meter label="Progress" />
        </Notice>
      );
  }
}

export const Reload = (): JSX.Element => (
  <button type="button" id="reload" onClick={() => location.reload()}>
    Reload the page
  </button>
);

/** The page of a site that has no run to show. */
export function NoStudy({ site }: { site: Site }): JSX.Element | null {
  const { noStudy, refusal } = site.state;
  // A banner says why.
  if (refusal !== null) return null;
  if (noStudy?.kind === 'none') {
    return (
      <Notice id="no-run" title="Your link works">
        <p>
          The coordinator’s run is not ready yet. This page goes on by itself when it is. You can also close it, and
          open your link again later.
        </p>
      </Notice>
    );
  }
  if (noStudy?.kind === 'unfit') {
    return (
      <Notice id="unfit" title="A browser cannot take part">
        <p>{asSentence(noStudy.message)}</p>
      </Notice>
    );
  }
  if (noStudy?.kind === 'failed') {
    return (
      <Notice id="stopped" title="This page has stopped">
        <p>{asSentence(noStudy.message)}</p>
        <Reload />
      </Notice>
    );
  }
  const isDownloading = site.pythonShare > 0 && site.pythonShare < 1;
  return (
    <Notice id="opening" title="Getting ready…">
      <Meter label="Progress" share={isDownloading ? site.pythonShare : undefined} />
      <p class="soft">The first visit downloads {byteSize(downloadBytes)} for this page.</p>
    </Notice>
  );
}
