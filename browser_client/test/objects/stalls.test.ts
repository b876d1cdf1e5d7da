import { createHash } from 'node:crypto';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { sleep } from '../../src/objects/requests';
import { receive, scriptLoaded } from '../../src/objects/stalls';
import { ObjectStore } from '../../src/objects/store';
import { isWholeWasm } from '../../src/training/wasm_file';

const NEVER = new Promise<never>(() => undefined);
const SIZE = 100;
const PAUSE_MS = 19_000;
const REF = { size: SIZE, sha256: createHash('sha256').update(new Uint8Array(SIZE)).digest('hex') };

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }));
afterEach(() => void vi.useRealTimers().unstubAllGlobals());

/** Return a `fetch` whose response has a long pause before each byte, and stalls at the given one. */
const trickling = (stallsAt: number) => async (): Promise<Response> => {
  let sent = 0;
  const pull = async (stream: ReadableStreamDefaultController): Promise<void> => {
    await (sent === stallsAt ? NEVER : sleep(PAUSE_MS));
    stream.enqueue(new Uint8Array(1));
    sent += 1;
    if (sent === SIZE) stream.close();
  };
  return new Response(new ReadableStream({ pull }));
};

async function outcomeOf(work: Promise<unknown>): Promise<string> {
  const outcome = work.then(() => 'arrived').catch(({ message }: Error) => message);
  await vi.runAllTimersAsync();
  return outcome;
}

const getObject = (server: typeof fetch) => new ObjectStore('/', null, undefined, server).get(REF);

test('a download that takes half an hour arrives if it keeps moving', async () => {
  const server = trickling(Infinity);
  vi.stubGlobal('fetch', server);
  expect(await outcomeOf(receive(server))).toBe('arrived');
  expect(await outcomeOf(getObject(server))).toBe('arrived');
  expect(await outcomeOf(scriptLoaded('/', sleep(SIZE * PAUSE_MS)))).toBe('arrived');
});

test.each([
  ['before the headers', () => NEVER],
  ['in the body', trickling(5)],
])('a download that stalls %s fails', async (_, respond) => {
  const server = vi.fn(respond);
  vi.stubGlobal('fetch', server);
  expect(await outcomeOf(getObject(server))).toContain('stopped at byte');
  expect(server).toHaveBeenCalledTimes(2);
  expect(await outcomeOf(receive(server))).toBe('the download stalled');
  expect(await outcomeOf(scriptLoaded('/', NEVER))).toBe('the download stalled');
});

test('a stalled script fails even if its copy arrives', async () => {
  vi.stubGlobal('fetch', async () => new Response(null, { status: 204 }));
  expect(await outcomeOf(scriptLoaded('/', NEVER))).toBe('the download stalled');
});

test('an object fails if a server without ranges cuts it off at changing places', async () => {
  let requests = 0;
  const server = async () => new Response(new Uint8Array(requests++ % 2 ? 10 : 20));
  expect(await outcomeOf(getObject(server))).toContain('stopped at byte');
});

test('a web page is refused in place of an object, but an object may have its type', async () => {
  const asHtml = (body: BodyInit) => async () => new Response(body, { headers: { 'content-type': 'text/html' } });
  expect(await outcomeOf(getObject(asHtml('<p>Log in')))).toContain('sends a web page');
  expect(await outcomeOf(getObject(asHtml(new Uint8Array(SIZE))))).toBe('arrived');
});

test('WebAssembly that ends inside a section is not whole', () => {
  const binary = new Uint8Array(8 + 3 + 130);
  binary.set([0, 97, 115, 109, 1, 0, 0, 0, /* type */ 0, /* size 130 */ 0x82, 1]);
  expect(isWholeWasm(binary)).toBe(true);
  expect([0, 4, 9, 10, 11, 140].filter((end) => isWholeWasm(binary.subarray(0, end)))).toEqual([]);
});
