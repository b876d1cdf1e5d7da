/** Converts between the two addresses of a gateway: the base of its HTTP paths, and its WebSocket. */

/** Return the URL of the gateway's WebSocket. */
export function socketUrl(gateway: string): string {
  return new URL('ws', gateway).href.replace(/^http/, 'ws');
}

/** Return the HTTP base, ending in a slash. `requested` may be either address, or null for the folder of the page. */
export function gatewayBase(requested: string | null, page: URL): string {
  if (requested === null) return new URL('.', page.origin + page.pathname).href;
  const url = new URL(requested, page);
  const folder = url.pathname.replace(/\/ws\/?$/, '').replace(/\/*$/, '/');
  return url.origin.replace(/^ws/, 'http') + folder;
}
