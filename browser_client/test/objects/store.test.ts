import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, test } from 'vitest';
import type { ObjectCache } from '../../src/objects/cache';
import { ObjectStore } from '../../src/objects/store';
import type { Ref } from '../../src/schemas/generated/protocol';
import { memoryCache, MemoryStore } from '../fakes';

const DATA = Buffer.from(Array.from({ length: 300_000 }, (_, k) => (k * 7) % 251));
const REF: Ref = { size: DATA.length, sha256: createHash('sha256').update(DATA).digest('hex') };

let server: Server | null = null;
const ranges: (string | undefined)[] = [];

async function serve(answer: (request: IncomingMessage, response: ServerResponse) => void): Promise<string> {
  ranges.length = 0;
  server = createServer((request, response) => {
    ranges.push(request.headers.range);
    answer(request, response);
  });
  await new Promise<void>((resolve) => server!.listen(0, '127.0.0.1', resolve));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/objects/`;
}

/** Send the object from the start of the requested range, and break the connection before byte `until`. */
function sendPart(request: IncomingMessage, response: ServerResponse, until: number): void {
  const start = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? '')?.[1] ?? 0);
  response.writeHead(start > 0 ? 206 : 200, { 'content-length': DATA.length - start });
  const body = DATA.subarray(start, until);
  if (until >= DATA.length) response.end(body);
  else response.write(body, () => setTimeout(() => response.destroy(), 30));
}

const store = (
  folder: string,
  cache: ObjectCache | null = null,
  onDownload?: (ref: Ref, loaded: number) => void,
): ObjectStore => new ObjectStore(folder, cache, onDownload, fetch, () => Promise.resolve());

afterEach(() => {
  server?.closeAllConnections();
  server?.close();
  server = null;
});

describe('objects', () => {
  test('are downloaded completely, with progress', async () => {
    const folder = await serve((request, response) => sendPart(request, response, DATA.length));
    const loaded: number[] = [];
    const bytes = await store(folder, null, (_, at) => loaded.push(at)).get(REF);
    expect(Buffer.from(bytes).equals(DATA)).toBe(true);
    expect(loaded.at(-1)).toBe(DATA.length);
  });

  test('resume with a range request after a lost connection', async () => {
    const ends = [100_000, 200_000, DATA.length];
    const folder = await serve((request, response) => sendPart(request, response, ends.shift()!));
    const bytes = await store(folder).get(REF);
    expect(Buffer.from(bytes).equals(DATA)).toBe(true);
    expect(ranges).toEqual([undefined, 'bytes=100000-', 'bytes=200000-']);
  });

  test('start again if the gateway does not support ranges', async () => {
    let first = true;
    const folder = await serve((request, response) => {
      delete request.headers.range;
      sendPart(request, response, first ? 100_000 : DATA.length);
      first = false;
    });
    expect(Buffer.from(await store(folder).get(REF)).equals(DATA)).toBe(true);
  });

  test('are downloaded only once, also for another tab', async () => {
    const folder = await serve((request, response) => sendPart(request, response, DATA.length));
    const cache = memoryCache(folder);
    const objects = store(folder, cache);
    await Promise.all([objects.get(REF), objects.get(REF)]);
    await objects.get(REF);
    await store(folder, cache).get(REF);
    expect(ranges).toHaveLength(1);
  });

  test('are downloaded again if the cached bytes are damaged', async () => {
    const folder = await serve((request, response) => sendPart(request, response, DATA.length));
    const cache = memoryCache(folder);
    await cache.put({ ...REF, modelOf: null }, new Uint8Array(3));
    expect(Buffer.from(await store(folder, cache).get(REF)).equals(DATA)).toBe(true);
    expect(ranges).toHaveLength(1);
    await store(folder, cache).get(REF);
    expect(ranges).toHaveLength(1);
  });

  test.each(['match', 'put', 'keys'] as const)('are downloaded even if the cache fails in %s', async (method) => {
    const folder = await serve((request, response) => sendPart(request, response, DATA.length));
    const broken = new MemoryStore();
    Object.assign(broken, { [method]: () => Promise.reject(new DOMException('full', 'QuotaExceededError')) });
    expect(await store(folder, memoryCache(folder, broken)).get(REF)).toHaveLength(DATA.length);
  });

  test('use the HTTP cache while the object cache is full', async () => {
    const modes: (string | undefined)[] = [];
    const answer = (async (_: string, init?: RequestInit) => {
      modes.push(init?.cache);
      return new Response(DATA);
    }) as typeof fetch;
    const folder = 'http://gateway/objects/';
    const full = memoryCache(folder, undefined, undefined, 0);
    const objects = new ObjectStore(folder, full, undefined, answer);
    await objects.get(REF);
    await objects.get(REF);
    expect(modes).toEqual(['no-store', 'default']);
  });

  test('are rejected and not cached if the digest differs', async () => {
    const folder = await serve((request, response) => sendPart(request, response, DATA.length));
    const kept = new MemoryStore();
    const other = { ...REF, sha256: '0'.repeat(64) };
    await expect(store(folder, memoryCache(folder, kept)).get(other)).rejects.toMatchObject({ code: 'object_corrupt' });
    expect(kept.kept.size).toBe(0);
  });

  test('are rejected if they are larger than their reference', async () => {
    const folder = await serve((request, response) => sendPart(request, response, DATA.length));
    await expect(store(folder).get({ ...REF, size: 1000 })).rejects.toMatchObject({ code: 'object_corrupt' });
  });

  test('cause an error without retries if they are missing', async () => {
    const folder = await serve((_, response) => response.writeHead(404).end());
    await expect(store(folder).get(REF)).rejects.toMatchObject({ code: 'object_missing' });
    expect(ranges).toHaveLength(1);
  });

  test('cause an error after several attempts if the gateway always fails', async () => {
    const folder = await serve((_, response) => response.writeHead(503).end());
    await expect(store(folder).get(REF)).rejects.toMatchObject({ code: 'object_unreachable' });
    expect(ranges).toHaveLength(7);
  });
});
