/**
 * The service worker `client-sw.js`, which a website copies or loads with `importScripts`. It asks the network first,
 * and keeps the page, the package and the engine for offline use. Registered as `…?isolate`, it also adds the headers
 * for cross-origin isolation, which several threads need.
 */

/** The members of a service worker that are used. TypeScript's own types for it exclude those of a page. */
interface WorkerEvent {
  readonly request: Request;
  respondWith(response: Promise<Response>): void;
  waitUntil(work: Promise<unknown>): void;
}
declare const self: {
  readonly location: URL;
  readonly clients: { claim(): Promise<void> };
  skipWaiting(): Promise<void>;
  addEventListener(type: 'install' | 'activate' | 'fetch', listener: (event: WorkerEvent) => void): void;
};

const CACHE_NAME = 'fedbus-pages';
/** Limits of the cache. The training engines for the CPU and the GPU together take 44 MB. */
const MAX_BYTES = 100_000_000;
const MAX_FILES = 200;
/** Each cache key records its response's size in this header, so that eviction need not read any bodies. */
const SIZE_HEADER = 'fedbus-bytes';
const PAGE_PARTS = ['document', 'iframe', 'script', 'worker', 'style', 'font', 'image'];
/** The files that the package loads with `fetch` and does not cache itself, as it does the other files of a model. */
const FETCHED_FILES = /\.(wasm|mjs|zip)$|\/manifest\.json$/;
/** With `credentialless`, a page can still show images of other origins. Browsers that lack it use one thread. */
const ISOLATION = { 'Cross-Origin-Opener-Policy': 'same-origin', 'Cross-Origin-Embedder-Policy': 'credentialless' };
const isolates = new URLSearchParams(self.location.search).has('isolate');

self.addEventListener('install', () => void self.skipWaiting());
self.addEventListener('activate', (event) => event.waitUntil(self.clients.claim()));
self.addEventListener('fetch', (event) => {
  const { destination, method, headers, url } = event.request;
  const { pathname, searchParams, protocol } = new URL(url);
  // Cache only what needs no token. The Cache API stores neither other schemes than HTTP nor partial responses.
  const isPublic = method === 'GET' && !headers.has('authorization') && !searchParams.has('token');
  const isNeeded = PAGE_PARTS.includes(destination) || FETCHED_FILES.test(pathname);
  const isKept = isPublic && isNeeded && protocol.startsWith('http') && !headers.has('range');
  const isIsolated = isolates && ['document', 'iframe', 'worker'].includes(destination);
  if (!isKept && !isIsolated) return;
  const response = isKept ? networkFirst(event) : fetch(event.request);
  event.respondWith(isIsolated ? response.then((found) => withHeaders(found, ISOLATION)) : response);
});

/** Fetch a file and cache it. If the network or the server fails, return the cached copy. */
async function networkFirst(event: WorkerEvent): Promise<Response> {
  // Keep the URL's fragment out of the cache, because it can contain a token.
  const url = event.request.url.split('#')[0]!;
  const response = await fetch(event.request).catch(() => null);
  if (response === null || response.status >= 500) {
    const cached = await caches.match(url, { cacheName: CACHE_NAME, ignoreVary: true });
    return cached ?? response ?? Response.error();
  }
  if (response.status === 200 && !response.headers.get('cache-control')?.includes('no-store')) {
    // A full disk must not break the page.
    event.waitUntil(keep(url, response.clone()).catch(() => undefined));
  }
  return response;
}

/** Store a response, and remove those that were not loaded for the longest time until the limits hold. */
async function keep(url: string, response: Response): Promise<void> {
  if (Number(response.headers.get('content-length')) > MAX_BYTES) return response.body?.cancel();
  const body = await response.blob();
  if (body.size > MAX_BYTES) return;
  const cache = await caches.open(CACHE_NAME);
  await cache.put(new Request(url, { headers: { [SIZE_HEADER]: String(body.size) } }), new Response(body, response));
  let bytes = 0;
  // A cache lists its keys in the order in which they were last stored.
  const newestFirst = [...(await cache.keys())].reverse();
  for (const [newerFiles, key] of newestFirst.entries()) {
    bytes += Number(key.headers.get(SIZE_HEADER));
    if (bytes > MAX_BYTES || newerFiles >= MAX_FILES) await cache.delete(key);
  }
}

/** Return the response with those of the headers that it lacks. */
function withHeaders(response: Response, more: object): Response {
  // Status 0 marks an opaque redirect or a network error, which a script can neither read nor copy.
  if (response.status === 0) return response;
  const headers = new Headers(response.headers);
  for (const [name, value] of Object.entries(more)) {
    if (!headers.has(name)) headers.set(name, value);
  }
  return new Response(response.body, { status: response.status, statusText: response.statusText, headers });
}

export {};
