/** Checks the addresses that a page gives to the package. */
import { FedbusError } from './errors';

/** Return whether an address has a scheme or is a path. A browser would take a bare host name for a relative path. */
export const isFullAddress = (address: string | URL): boolean => /^((http|ws)s?:\/\/|[./])/i.test(String(address));

/** Return the absolute form of an address. Throws FedbusError if it is none, or if the browser would block it. */
export function reachableUrl(address: string | URL): URL {
  if (!address || !URL.canParse(address, document.baseURI)) {
    throw new FedbusError('options', `${JSON.stringify(address)} is not an address`);
  }
  const url = new URL(address, document.baseURI);
  const isLoopback = /^(127\.[\d.]+|\[::1\]|(.+\.)?localhost)$/.test(url.hostname);
  if (location.protocol === 'https:' && /^(http|ws):/.test(url.protocol) && !isLoopback) {
    throw new FedbusError('mixed_content', `a page with HTTPS cannot load from ${url.origin}`);
  }
  return url;
}
