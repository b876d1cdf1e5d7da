/** What the service worker keeps, and what it answers without a network. */
import { afterAll, beforeAll, beforeEach, expect, test, vi } from 'vitest';

const SITE = 'https://shop.invalid/';
/** The cache, from the oldest entry on. */
const kept = new Map<string, { key: Request; response: Response }>();
let onFetch: (event: object) => void;
let server: () => Response;

beforeAll(async () => {
  const cache = {
    put: async (key: Request, response: Response) => {
      kept.delete(key.url);
      kept.set(key.url, { key, response });
    },
    keys: async () => [...kept.values()].map(({ key }) => key),
    delete: async ({ url }: Request) => kept.delete(url),
  };
  const addEventListener = (type: string, listener: typeof onFetch): void => {
    if (type === 'fetch') onFetch = listener;
  };
  vi.stubGlobal('self', { location: new URL('client-sw.js?isolate', SITE), addEventListener });
  vi.stubGlobal('caches', { open: async () => cache, match: async (url: string) => kept.get(url)?.response.clone() });
  vi.stubGlobal('fetch', async () => server());
  await import('../../src/package/service_worker');
});
afterAll(() => void vi.unstubAllGlobals());
beforeEach(() => {
  kept.clear();
  server = () => new Response('new');
});

/** Return the worker's response, or undefined if it leaves the request to the browser. */
async function request(path: string, { destination = 'script', method = 'GET', headers = {} } = {}) {
  const work: Promise<unknown>[] = [];
  let response: Promise<Response> | undefined;
  onFetch({
    request: { url: new URL(path, SITE).href, destination, method, headers: new Headers(headers) },
    respondWith: (promise: Promise<Response>) => (response = promise),
    waitUntil: (promise: Promise<unknown>) => work.push(promise),
  });
  const result = await response?.then(async (found) => ({ headers: found.headers, text: await found.text() }));
  await Promise.all(work);
  return result;
}

const paths = (): string[] => [...kept.keys()].map((url) => url.replace(SITE, ''));

test.each<[string, object, string[]]>([
  ['page.html#token=secret', { destination: 'document' }, ['page.html']],
  ['ort.wasm', { destination: '' }, ['ort.wasm']],
  ['model/manifest.json', { destination: '' }, ['model/manifest.json']],
  ['model/trainable.f32', { destination: '' }, []],
  ['a.js', { method: 'POST' }, []],
  ['a.js', { headers: { authorization: 'Bearer secret' } }, []],
  ['a.js?token=secret', {}, []],
  ['a.js', { headers: { range: 'bytes=0-1' } }, []],
  ['moz-extension://id/a.js', {}, []],
])('a request for %s with %j keeps %j', async (path, facts, expected) => {
  await request(path, facts);
  expect(paths()).toEqual(expected);
});

test.each<[ResponseInit | null, string]>([
  [null, 'old'],
  [{ status: 500 }, 'old'],
  [{ status: 499 }, 'new'],
  [{ headers: { 'cache-control': 'private, no-store' } }, 'new'],
  [{ headers: { 'content-length': '100000001' } }, 'new'],
])('a response with %j leaves the copy as it is, and the page gets the %s file', async (init, text) => {
  server = () => new Response('old');
  await request('a.js');
  server = () => {
    if (init === null) throw new TypeError('offline');
    return new Response('new', init);
  };
  expect((await request('a.js'))!.text).toBe(text);
  expect(await kept.get(`${SITE}a.js`)!.response.text()).toBe('old');
});

test.each([
  [[50e6, 50e6 - 3], 0],
  [[50e6, 50e6 - 2], 1],
  [Array<number>(199).fill(1), 0],
  [Array<number>(200).fill(1), 1],
])('the oldest files give way beyond 100 MB or 200 files (%#)', async (sizes, removed) => {
  for (const [index, size] of sizes.entries()) {
    const key = new Request(SITE + index, { headers: { 'fedbus-bytes': String(size) } });
    kept.set(key.url, { key, response: new Response() });
  }
  await request('a.js');
  expect(paths()).toEqual([...[...sizes.keys()].slice(removed).map(String), 'a.js']);
});

test('pages and workers are isolated, unless their server has chosen a policy', async () => {
  server = () => new Response('', { headers: { 'cross-origin-embedder-policy': 'require-corp' } });
  const policies = [];
  for (const destination of ['document', 'worker', 'script']) {
    const { headers } = (await request('a', { destination }))!;
    policies.push(['opener', 'embedder'].map((name) => headers.get(`cross-origin-${name}-policy`)).join());
  }
  expect(policies).toEqual(['same-origin,require-corp', 'same-origin,require-corp', ',require-corp']);
});
