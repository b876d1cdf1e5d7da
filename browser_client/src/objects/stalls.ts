/**
 * Ends downloads that have stalled, for which browsers would wait without end. The limits are on silence instead of on
 * the total time, so that a slow connection still gets its file.
 */

/** Milliseconds that a server may stay silent. The browser may first ask the person for access to the local network. */
const SILENCE_MS = 30_000;
/** Milliseconds after which a script that has not arrived is examined. */
const SLOW_SCRIPT_MS = 10_000;
/** Milliseconds for a script whose address only the bundler knows. One of 30 kB then needs 0.5 kB a second. */
export const CHUNK_MS = 60_000;

const stall = (): DOMException => new DOMException('the download stalled', 'TimeoutError');

export const isStall = (error: unknown): boolean => error instanceof DOMException && error.name === 'TimeoutError';

/** Return the result of `work`, or throw a stall after this many milliseconds. The work itself goes on. */
export function within<T>(ms: number, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(stall()), ms);
    work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

interface Reading {
  readonly silenceMs?: number;
  /** Receives the number of bytes so far. It can throw to end the download. */
  readonly onBytes?: (loaded: number, response: Response) => void;
}

/** Send a request, and return its response once the whole body has arrived. Throws a stall, or what `fetch` throws. */
export async function receive(
  request: (signal: AbortSignal) => Promise<Response>,
  { silenceMs = SILENCE_MS, onBytes }: Reading = {},
): Promise<Response> {
  const connection = new AbortController();
  try {
    const response = await within(silenceMs, request(connection.signal));
    const reader = response.body?.getReader();
    const parts: BlobPart[] = [];
    let loaded = 0;
    while (reader) {
      const part = await within(silenceMs, reader.read());
      if (part.done) break;
      parts.push(part.value);
      loaded += part.value.length;
      onBytes?.(loaded, response);
    }
    // A status such as 204 forbids even an empty body.
    return new Response(loaded > 0 ? new Blob(parts) : null, response);
  } catch (error) {
    connection.abort();
    throw error;
  }
}

/**
 * Wait for the browser's `loading` of the script at `url`. Throws a stall, or the error of `loading`.
 *
 * Imports and workers report no progress. So a late script is requested a second time, and has time for as long as
 * that copy keeps arriving. The first request began earlier, and should then be complete too.
 */
export async function scriptLoaded<T>(url: string, loading: Promise<T>): Promise<T> {
  try {
    return await within(SLOW_SCRIPT_MS, loading);
  } catch (error) {
    if (!isStall(error)) throw error;
  }
  // The HTTP cache could make this request wait for the first.
  const copy = receive((signal) => fetch(url, { cache: 'no-store', signal }));
  const afterCopy = copy.catch((error: unknown) => {
    // Other failures say nothing about the script. The page's policy may forbid only the copy.
    if (isStall(error)) throw error;
  });
  return Promise.race([loading, afterCopy.then(() => within(SILENCE_MS, loading))]);
}
