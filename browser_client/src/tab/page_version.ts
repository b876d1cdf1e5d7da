/**
 * Reloads the page after an upgrade of its gateway. Each version of the page reloads only once per tab. Otherwise a
 * gateway that rejects its own page would cause endless reloads.
 */

/** Key in the session storage for the page versions that have already reloaded in this tab. */
const RELOADED_VERSIONS_KEY = 'fedbus.reloaded';

const STILL_REFUSED = 'Reloading the page did not help.';
const RELOAD_MANUALLY =
  'Reload the page. The pictures that you chose exist only in this tab, so choose them again afterwards.';

/** The browser features that are used, so that tests can replace them. */
export interface PageHost {
  /** The file name of the page's first script. It changes with every change of the page. */
  readonly version: string;
  readonly session: Pick<Storage, 'getItem' | 'setItem'>;
  /** Return false if a reload would lose data. The check is the same as when the person leaves the page. */
  readonly mayLeave: () => boolean;
  /** Download the current version of the page from the gateway. */
  readonly fetchPage: () => Promise<string>;
  readonly reload: () => void;
}

const thisPage = (): PageHost => ({
  version: document.querySelector<HTMLScriptElement>('script[type="module"]')?.src.split('/').at(-1) ?? '',
  session: sessionStorage,
  mayLeave: () => dispatchEvent(new Event('beforeunload', { cancelable: true })),
  fetchPage: async () => {
    const response = await fetch(location.pathname, { cache: 'no-store' });
    if (!response.ok) throw new Error(`the gateway did not provide the page (${response.status})`);
    return response.text();
  },
  reload: () => location.reload(),
});

export class PageVersion {
  constructor(private readonly host = thisPage()) {}

  /** Reload the page and return an empty text. If it cannot reload by itself, return a message for the person. */
  reload(): string {
    const { version, session, mayLeave, reload } = this.host;
    const reloaded = session.getItem(RELOADED_VERSIONS_KEY)?.split(' ') ?? [];
    if (reloaded.includes(version)) return STILL_REFUSED;
    if (!mayLeave()) return RELOAD_MANUALLY;
    session.setItem(RELOADED_VERSIONS_KEY, [...reloaded, version].join(' '));
    reload();
    return '';
  }

  /** Reload the page if the gateway serves another version, because this one could no longer load its other scripts. */
  async reloadIfReplaced(): Promise<void> {
    const { version, fetchPage } = this.host;
    // The served HTML names its first script. An unreachable gateway counts as serving this version, because a reload
    // would only replace the page with an error.
    const served = await fetchPage().catch(() => version);
    if (!served.includes(version)) this.reload();
  }
}
