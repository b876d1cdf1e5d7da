/**
 * The settings of this tab: token, client name, gateway, threads, engine, and whether it trains at once. They come from
 * its address, or from the storage in which the tab keeps them across a reload.
 */
import { gatewayBase } from '../gateway/address';
import { NAME } from '../schemas/generated/constants';
import { threadCounts } from './thread_counts';

export interface Settings {
  /** Base URL of the gateway over HTTP, ending in a slash. */
  readonly gateway: string;
  readonly token: string;
  readonly client: string;
  /** True if training starts as soon as the page has loaded. */
  readonly autostart: boolean;
  /** True if the tab trains without drawing the dashboard. */
  readonly headless: boolean;
  /** The thread counts to choose from; only one if the address sets it. */
  readonly threads: readonly number[];
  /** The name of the requested engine. Empty selects the best one available. */
  readonly engine: string;
  /** True if the page is cross-origin isolated, which browsers require for several threads. */
  readonly isolated: boolean;
  /** The URL fragment (after the #) without the token. */
  readonly address: string;
}

/** Key in the session storage: set while the person has this tab train, so that it continues after a reload. */
const TRAINING_KEY = 'fedbus.training';

/** Key of the tab's token in the session storage, and of the login in the storage that all tabs share. */
export const TOKEN_KEY = 'fedbus.token';

export const trainedBefore = (): boolean => sessionStorage.getItem(TRAINING_KEY) === '1';

export function rememberTraining(trains: boolean): void {
  if (trains) sessionStorage.setItem(TRAINING_KEY, '1');
  else sessionStorage.removeItem(TRAINING_KEY);
}

/** The browser data that settings are read from. */
export interface BrowserEnvironment {
  /** The page's URL with query and fragment. */
  readonly href: string;
  /** Storage of this tab, and storage that all tabs of the page share. */
  readonly session: Pick<Storage, 'getItem' | 'setItem'>;
  readonly shared: Pick<Storage, 'getItem' | 'setItem'>;
  readonly isolated: boolean;
  readonly processors: number;
  readonly random: () => number;
}

/**
 * Read the settings from `#token=…` (or `#/some/view?token=…`) and from the query parameters `client`, `gateway`,
 * `threads`, `engine`, `autostart=1` and `headless=1`.
 *
 * A generated client name is stored for this tab, so that a reloaded page is the same client. A first token is also
 * stored for other tabs, so that links can be opened in new ones. Several threads require cross-origin isolation.
 */
export function readSettings(from: BrowserEnvironment): Settings {
  const page = new URL(from.href);
  const query = page.searchParams;
  const { token, address } = splitToken(page.hash);
  if (token !== null) from.session.setItem(TOKEN_KEY, token);
  // Only `offerLogin` replaces a login, once the gateway has described both tokens.
  if (token !== null && !from.shared.getItem(TOKEN_KEY)) from.shared.setItem(TOKEN_KEY, token);
  return {
    gateway: gatewayBase(query.get('gateway'), page),
    token: token ?? from.session.getItem(TOKEN_KEY) ?? from.shared.getItem(TOKEN_KEY) ?? '',
    client: clientName(query.get('client'), from),
    autostart: query.get('autostart') === '1',
    headless: query.get('headless') === '1',
    threads: threadCounts(query.get('threads'), from),
    engine: query.get('engine') ?? '',
    isolated: from.isolated,
    address,
  };
}

/** Split a URL fragment such as `#token=…` or `#/some/view?token=…` into the token and the rest. */
export function splitToken(hash: string): { readonly token: string | null; readonly address: string } {
  const [view, parameters = ''] = hash.startsWith('#/') ? hash.split('?') : ['', hash.slice(1)];
  const query = new URLSearchParams(parameters);
  const token = query.get('token');
  if (token === null) return { token, address: hash };
  query.delete('token');
  if (query.size === 0) return { token, address: view };
  // Other parameters, such as the keys of helpers, must stay in the fragment.
  return { token, address: `${view || '#/'}?${query}` };
}

/** Return `tab-` followed by six random letters or digits. */
function randomName(random: () => number): string {
  const digits = Math.floor(random() * 36 ** 6).toString(36);
  return `tab-${digits.padStart(6, '0')}`;
}

/** Return the requested name, or else the stored one. If that is missing or invalid, generate a name and store it. */
function clientName(requested: string | null, from: BrowserEnvironment): string {
  const name = requested ?? from.session.getItem('fedbus.client');
  if (name !== null && NAME.test(name)) return name;
  const generated = randomName(from.random);
  from.session.setItem('fedbus.client', generated);
  return generated;
}
