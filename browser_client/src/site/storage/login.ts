/**
 * Finds the token and the name of this tab's site. The dashboard's token is never read or written.
 *
 * The token moves from the link into the site's items, and the address gets `?site=NAME` instead. So a reload, a
 * bookmark and the Back button all return to their own site.
 */
import { gatewayBase } from '../../gateway/address';
import { splitToken } from '../../tab/settings';
import { findSite } from '../coordinator/site_runs';
import { storageErrorOf } from './errors';
import { SiteItems, sitesWith } from './items';

/** Key in the session storage for the token of a link, until the gateway has named its site. */
const NEW_TOKEN_KEY = 'fedbus.site.token';
const TOKEN = 'token';
const OPENED_AT = 'opened';

export interface Login {
  readonly site: string;
  readonly token: string;
  /** The gateway's URL, ending in a slash. It is always the page's folder, so no link can send the token elsewhere. */
  readonly gateway: string;
}

export class NoLinkError extends Error {
  override readonly name = 'NoLinkError';
  /** `site` is the one that the address names. This browser has then lost its data, or has never had them. */
  constructor(readonly site: string | null) {
    const why = 'This browser holds nothing of this site. Its storage was cleared, or you have used another browser. ';
    super(`${site === null ? '' : why}Open the link that you got from the coordinator.`);
  }
}

/**
 * Remove the token from the address at once, and return the login. Only a new token needs the gateway, and waits
 * through outages for it. Throws NoLinkError, StorageError or Refusal.
 */
export async function login(onOffline?: () => void): Promise<Login> {
  const gateway = gatewayBase(null, new URL(location.href));
  const { token, site: known } = fromBrowser();
  const site = known ?? (await findSite({ gateway, token }, onOffline));
  const items = new SiteItems(site);
  // If the storage is full, the session storage keeps the token.
  if (items.trySetItem(TOKEN, token)) {
    items.trySetItem(OPENED_AT, String(Date.now()));
    sessionStorage.removeItem(NEW_TOKEN_KEY);
    nameInAddress(site);
  }
  return { site, token, gateway };
}

/** Call this once. Pasting a link over an address that differs only in the fragment does not load the page. */
export function followPastedLinks(): void {
  addEventListener('hashchange', () => {
    if (splitToken(location.hash).token !== null) location.reload();
  });
}

/** Forget a token that the site's items could not take. The address still names the site, so no other one opens. */
export function forgetNewToken(site: string): void {
  sessionStorage.removeItem(NEW_TOKEN_KEY);
  nameInAddress(site);
}

function fromBrowser(): { token: string; site: string | null } {
  const { token: linked, address: fragment } = splitToken(location.hash);
  if (linked !== null) nameInAddress(null, fragment);
  try {
    if (linked) sessionStorage.setItem(NEW_TOKEN_KEY, linked);
    return storedLogin();
  } catch (error) {
    throw error instanceof NoLinkError ? error : storageErrorOf(error);
  }
}

function storedLogin(): { token: string; site: string | null } {
  const tokenOf = (site: string): string | null => new SiteItems(site).getItem(TOKEN);
  const named = new URLSearchParams(location.search).get('site');
  const newToken = sessionStorage.getItem(NEW_TOKEN_KEY);
  if (named === null && newToken !== null) {
    return { token: newToken, site: sitesWith(TOKEN).find((site) => tokenOf(site) === newToken) ?? null };
  }
  const site = named ?? latestSite();
  const token = site === null ? null : tokenOf(site);
  if (token === null) throw new NoLinkError(site);
  return { token, site };
}

function latestSite(): string | null {
  const openedAt = (site: string): number => Number(new SiteItems(site).getItem(OPENED_AT));
  return sitesWith(TOKEN).sort((first, second) => openedAt(second) - openedAt(first))[0] ?? null;
}

/** Replace this entry of the history. */
function nameInAddress(site: string | null, fragment = location.hash): void {
  const address = new URL(location.href);
  if (site === null) address.searchParams.delete('site');
  else address.searchParams.set('site', site);
  address.hash = fragment;
  history.replaceState(history.state, '', address);
}
