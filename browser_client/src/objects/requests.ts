/**
 * Sends requests to the gateway with a token, and repeats them, so that a short outage does not leave the page without
 * a file that it needs.
 */
import { isStall } from './stalls';

/** Return a `fetch` that sends the token. An empty token is not sent. */
export function authorizedFetch(token: string): typeof fetch {
  if (token === '') return (...args) => fetch(...args);
  return (input, init) => {
    const headers = new Headers(init?.headers);
    headers.set('authorization', `Bearer ${token}`);
    return fetch(input, { ...init, headers });
  };
}

/** Retries after a first failure. Their delays add up to 16 seconds. */
export const MAX_RETRIES = 6;
const FIRST_DELAY_MS = 250;

/** Return the delay after the `attempt`-th failure, which counts from 0. It doubles each time. */
export function retryDelayMs(attempt: number): number {
  return FIRST_DELAY_MS * 2 ** attempt;
}

/** Return whether a response is HTML. Many servers send their start page for a missing file, and hotspots a login. */
export const isWebPage = ({ headers }: Response): boolean => /^text\/html/i.test(headers.get('content-type') ?? '');

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Return the result of `work`, which is repeated if it fails. Throws the error of the last attempt. A stall is not
 * repeated, because it has already taken longer than all delays together.
 */
export async function withRetries<T>(work: () => Promise<T>, wait = sleep): Promise<T> {
  for (let attempt = 0; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (attempt >= MAX_RETRIES || isStall(error)) throw error;
    }
    await wait(retryDelayMs(attempt));
  }
}
