/** Keeps objects in the browser's Cache Storage, within limits that all tabs share. */
import type { Ref } from '../schemas/generated/protocol';

/** The name ends with the number of the format, so a page never opens the cache of another one. */
const CACHE_NAME = 'fedbus-objects-2';
const UNNUMBERED_CACHE_NAME = 'fedbus-objects';
/** 1 GiB. A ViT-base has 343 MB of weights: this holds its artifacts, the current model and the next one. */
export const MAX_BYTES = 2 ** 30;
/** The page lists all objects before it stores another one, which takes Chromium about 50 ms for this many. */
export const MAX_OBJECTS = 1_000;
/** Use at most this share of the space that the browser offers, because other pages of the origin share it. */
const MAX_SHARE = 0.5;
/** Milliseconds to wait while another tab stores an object. A suspended tab may never finish. */
const LOCK_TIMEOUT_MS = 10_000;
const LOCK_NAME = 'fedbus-objects';
/** Start of the name of a lock that a tab holds. The digests of the objects that the tab needs follow. */
const NEEDS = 'fedbus-needs:';

/** An object as the cache's index describes it. */
export interface CachedObject extends Ref {
  /** The run whose model this is, or null for anything else. */
  readonly modelOf: string | null;
}

/** The methods of `Cache` that are used, so that tests can supply a fake. */
export type CacheStore = Pick<Cache, 'match' | 'put' | 'delete' | 'keys'>;
export type Locks = Pick<LockManager, 'request' | 'query'>;

/**
 * Choose which objects to delete before `incoming` is stored. `cached` begins with the oldest. `fits` is false if
 * `incoming` must not be stored.
 *
 * The earlier model of the same run is deleted first, because its round is over. The oldest objects follow until the
 * limits are met. Objects in `needed` are never deleted.
 */
export function chooseEviction<T extends CachedObject>(
  cached: readonly T[],
  incoming: CachedObject,
  needed: ReadonlySet<string>,
  maxBytes: number,
): { readonly evicted: readonly T[]; readonly fits: boolean } {
  const evictable = cached.filter(({ sha256 }) => !needed.has(sha256));
  const isOutdated = ({ modelOf }: T): boolean => modelOf !== null && modelOf === incoming.modelOf;
  const evicted = evictable.filter(isOutdated);
  // The new object fits if there is room beside the needed ones. Even if it does not, the cache is cut to its limits.
  const fits = sizeOf(cached) - sizeOf(evictable) + incoming.size <= maxBytes;
  let bytes = sizeOf(cached) - sizeOf(evicted);
  let count = cached.length - evicted.length;
  if (fits) {
    bytes += incoming.size;
    count += 1;
  }
  for (const object of evictable) {
    if (bytes <= maxBytes && count <= MAX_OBJECTS) break;
    if (isOutdated(object)) continue;
    evicted.push(object);
    bytes -= object.size;
    count -= 1;
  }
  return { evicted, fits };
}

/** Return the cache's limit in bytes, given the browser's estimate and the bytes that the cache holds already. */
export function byteLimit({ quota, usage = 0 }: StorageEstimate, cachedBytes: number, maxBytes = MAX_BYTES): number {
  if (quota === undefined) return maxBytes;
  // Browsers update their estimate late, so `usage` may lack some of what the cache holds.
  const usedByOthers = Math.max(0, usage - cachedBytes);
  return Math.min(maxBytes, MAX_SHARE * Math.max(0, quota - usedByOthers));
}

const sizeOf = (objects: readonly Ref[]): number => objects.reduce((sum, { size }) => sum + size, 0);

/** Cached objects by digest. No method throws, because a tab can download any object again. */
export class ObjectCache {
  /** For each purpose of `need`, the name of its lock, and the function that releases it. */
  readonly #held = new Map<string, { readonly name: string; readonly release: () => void }>();

  /** `folder` is the URL before the digest, ending in a slash. */
  constructor(
    private readonly folder: string,
    private readonly store: CacheStore,
    private readonly locks: Locks,
    private readonly estimate: () => Promise<StorageEstimate>,
    private readonly maxBytes = MAX_BYTES,
  ) {}

  /** Return the stored bytes, which the caller has to verify, or null. */
  async get(object: CachedObject): Promise<Uint8Array<ArrayBuffer> | null> {
    try {
      const response = await this.store.match(this.#urlOf(object));
      return response === undefined ? null : new Uint8Array(await response.arrayBuffer());
    } catch {
      return null;
    }
  }

  async delete(object: CachedObject): Promise<void> {
    await this.store.delete(this.#urlOf(object)).catch(() => false);
  }

  /** Store an object if there is room for it; return whether it is stored. */
  async put(object: CachedObject, bytes: Uint8Array<ArrayBuffer>): Promise<boolean> {
    try {
      // Only one tab at a time may store an object. Otherwise two tabs could exceed the limit together.
      const signal = AbortSignal.timeout(LOCK_TIMEOUT_MS);
      return await this.locks.request(LOCK_NAME, { signal }, () => this.#put(object, bytes));
    } catch {
      // The disk or the browser's quota is full, or another tab holds the lock.
      return false;
    }
  }

  /**
   * Protect these objects from eviction by any tab, until this tab closes or calls again with the same `purpose`, which
   * is a label such as "task".
   */
  need(purpose: string, refs: Iterable<Ref>): void {
    const name = NEEDS + Array.from(refs, ({ sha256 }) => sha256).join();
    const held = this.#held.get(purpose);
    if (held?.name === name) return;
    held?.release();
    const released = new Promise<void>((release) => this.#held.set(purpose, { name, release }));
    // The lock excludes nobody, and only publishes the digests in its name. All tabs can list the names of locks, and
    // the browser releases those of a tab that closes.
    this.locks.request(name, { mode: 'shared' }, () => released).catch(() => undefined);
  }

  /** Make room and store the object, while the caller holds the lock. Return false if it does not fit. */
  async #put(object: CachedObject, bytes: Uint8Array<ArrayBuffer>): Promise<boolean> {
    const url = this.#urlOf(object);
    const cached = (await this.store.keys()).map(describe);
    if (cached.some((entry) => entry.url === url)) return true;
    const needed = await this.#needed();
    const limit = byteLimit(await this.estimate(), sizeOf(cached), this.maxBytes);
    const { evicted, fits } = chooseEviction(cached, object, needed, limit);
    for (const entry of evicted) await this.store.delete(entry.url);
    if (!fits) return false;
    const headers = { 'content-length': String(bytes.length), 'content-type': 'application/octet-stream' };
    const write = (): Promise<void> => this.store.put(url, new Response(bytes, { headers }));
    try {
      await write();
    } catch {
      // The disk is full, or the quota is below the estimate. Chromium can report 10 GiB as free when they are not.
      // So delete all that no tab needs, and try once more.
      for (const entry of cached) {
        if (!needed.has(entry.sha256)) await this.store.delete(entry.url);
      }
      await write();
    }
    return true;
  }

  /** Return the digests that any tab has protected with `need`. */
  async #needed(): Promise<ReadonlySet<string>> {
    const { held = [], pending = [] } = await this.locks.query();
    const names = [...held, ...pending].map(({ name = '' }) => name).filter((name) => name.startsWith(NEEDS));
    return new Set(names.flatMap((name) => name.slice(NEEDS.length).split(',')));
  }

  /** Size and run are part of the URL, so that a list of the URLs is enough to choose what to evict. */
  #urlOf({ sha256, size, modelOf }: CachedObject): string {
    const model = modelOf === null ? '' : `&model-of=${encodeURIComponent(modelOf)}`;
    return `${this.folder}${sha256}?size=${size}${model}`;
  }
}

/** Read an object's description back from the URL that `#urlOf` has made. */
function describe({ url }: Request): CachedObject & { readonly url: string } {
  const { pathname, searchParams } = new URL(url);
  const sha256 = pathname.slice(pathname.lastIndexOf('/') + 1);
  return { url, sha256, size: Number(searchParams.get('size')), modelOf: searchParams.get('model-of') };
}

/** Delete the cache without a number, which had no limit. Its objects can be downloaded again. */
export async function deleteUnnumberedCache(): Promise<void> {
  if ('caches' in globalThis) await caches.delete(UNNUMBERED_CACHE_NAME).catch(() => false);
}

/** Delete all cached objects of this origin. */
export async function deleteObjectCache(): Promise<void> {
  if ('caches' in globalThis) await caches.delete(CACHE_NAME);
}

/**
 * Open the cache of objects from `folder`. Return null if `maxBytes` is 0, if the browser blocks storage, or if the
 * page has neither HTTPS nor the host localhost.
 */
export async function openObjectCache(folder: string, maxBytes = MAX_BYTES): Promise<ObjectCache | null> {
  if (maxBytes === 0 || !('caches' in globalThis && 'locks' in navigator)) return null;
  try {
    const store = await caches.open(CACHE_NAME);
    return new ObjectCache(folder, store, navigator.locks, () => navigator.storage.estimate(), maxBytes);
  } catch {
    return null;
  }
}
