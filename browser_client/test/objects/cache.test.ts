import { describe, expect, test } from 'vitest';
import { byteLimit, type CachedObject, MAX_BYTES, MAX_OBJECTS, chooseEviction } from '../../src/objects/cache';
import { memoryCache, MemoryLocks, MemoryStore } from '../fakes';

const FOLDER = 'http://gateway/objects/';
const object = (sha256: string, size: number, modelOf: string | null = null): CachedObject => ({
  sha256,
  size,
  modelOf,
});
const digests = (objects: readonly CachedObject[]): string[] => objects.map(({ sha256 }) => sha256);

describe('the cache evicts', () => {
  const choose = (
    cached: readonly CachedObject[],
    incoming: CachedObject,
    needed: readonly string[] = [],
    maxBytes = 100,
  ): [string[], boolean] => {
    const { evicted, fits } = chooseEviction(cached, incoming, new Set(needed), maxBytes);
    return [digests(evicted), fits];
  };

  test('nothing while there is room', () => {
    expect(choose([object('a', 50), object('b', 30)], object('c', 20))).toEqual([[], true]);
  });

  test('the earlier model of the same run first, even while there is room', () => {
    const cached = [object('a', 10), object('model-1', 10, 'run'), object('other', 10, 'other run')];
    expect(choose(cached, object('model-2', 10, 'run'))).toEqual([['model-1'], true]);
    expect(choose(cached, object('model-2', 85, 'run'))).toEqual([['model-1', 'a'], true]);
  });

  test('the oldest objects next, and no more than necessary', () => {
    expect(choose([object('a', 40), object('b', 40), object('c', 20)], object('d', 50))).toEqual([['a', 'b'], true]);
  });

  test('nothing that a tab needs, and does not store a new object without room', () => {
    const cached = [object('weights', 60), object('model-1', 10, 'run'), object('c', 20)];
    expect(choose(cached, object('d', 30), ['weights', 'model-1'])).toEqual([['c'], true]);
    expect(choose(cached, object('model-2', 40, 'run'), ['weights', 'model-1'])).toEqual([[], false]);
  });

  test('objects above a reduced limit, even if the new object does not fit', () => {
    expect(choose([object('a', 40), object('b', 40)], object('c', 60), [], 50)).toEqual([['a'], false]);
  });

  test('the oldest of too many objects, however small they are', () => {
    const cached = Array.from({ length: MAX_OBJECTS }, (_, number) => object(`${number}`, 0));
    expect(choose(cached, object('new', 0))).toEqual([['0'], true]);
  });
});

test('the limit is smaller if the browser has little space left', () => {
  const GB = 10 ** 9;
  expect(byteLimit({}, 0)).toBe(MAX_BYTES);
  expect(byteLimit({ quota: 100 * GB, usage: 5 * GB }, 0)).toBe(MAX_BYTES);
  // The cache's own objects count as usage, and must not reduce its limit.
  expect(byteLimit({ quota: GB, usage: 0.6 * GB }, 0.4 * GB)).toBe(0.4 * GB);
  expect(byteLimit({ quota: GB, usage: 0 }, 0.4 * GB)).toBe(0.5 * GB);
  expect(byteLimit({ quota: GB, usage: 2 * GB }, 0)).toBe(0);
});

describe('the cache', () => {
  const bytes = (size: number): Uint8Array<ArrayBuffer> => new Uint8Array(size).fill(7);
  const store = new MemoryStore();
  const locks = new MemoryLocks();
  // The limit is half of the quota: 100 bytes.
  const tab = (): ReturnType<typeof memoryCache> => memoryCache(FOLDER, store, locks, 200);

  test('keeps only the latest model of a run, and everything else', async () => {
    const cache = memoryCache(FOLDER);
    const weights = object('weights', 30);
    await cache.put(weights, bytes(30));
    for (let round = 1; round <= 5; round++) await cache.put(object(`model-${round}`, 40, 'run'), bytes(40));
    const found = await Promise.all([1, 4, 5].map((round) => cache.get(object(`model-${round}`, 40, 'run'))));
    expect(found).toEqual([null, null, bytes(40)]);
    expect(await cache.get(weights)).toEqual(bytes(30));
  });

  test('keeps what another tab needs until that tab needs something else', async () => {
    const [first, second] = [tab(), tab()];
    const mine = object('mine', 60);
    await first.put(mine, bytes(60));
    first.need('task', [mine]);
    expect(await second.put(object('b', 60), bytes(60))).toBe(false);
    expect(await first.get(mine)).toEqual(bytes(60));
    first.need('task', [object('next', 1)]);
    await Promise.resolve();
    expect(await second.put(object('b', 60), bytes(60))).toBe(true);
    expect(await first.get(mine)).toBeNull();
  });

  test('makes room if the browser allows less than it estimated', async () => {
    const small = new MemoryStore();
    const put = small.put.bind(small);
    small.put = async (url, response) => {
      if (small.kept.size === 4) throw new DOMException('full', 'QuotaExceededError');
      return put(url, response);
    };
    const cache = memoryCache(FOLDER, small);
    cache.need('task', [object('0', 10)]);
    for (let number = 0; number < 5; number++) {
      expect(await cache.put(object(`${number}`, 10), bytes(10))).toBe(true);
    }
    const kept = [...small.kept.keys()].map((url) => new URL(url).pathname.split('/').at(-1));
    expect(kept).toEqual(['0', '4']);
  });

  test('stays within its limit if several tabs store at the same time', async () => {
    const stored = [tab(), tab(), tab()].map((cache, at) => cache.put(object(`at-once-${at}`, 50), bytes(50)));
    expect(await Promise.all(stored)).toEqual([true, true, true]);
    expect(store.kept.size).toBe(2);
  });
});
