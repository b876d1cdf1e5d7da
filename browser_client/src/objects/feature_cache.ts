/**
 * Keeps the outputs of a model's frozen layers on the device, so that later rounds reuse them. The caller gives each
 * array a name that identifies the layers and the example.
 *
 * IndexedDB shares these features with all tabs of the origin and keeps them when a tab closes. Unlike Cache Storage,
 * it also exists on pages without HTTPS.
 */
import { byteLimit } from './cache';
import { completion, resultOf } from './database';

const DATABASE = 'fedbus-results';
/** Each record is a `NamedFeatures`. Its key is a growing number, so the oldest record comes first. */
const FEATURE_STORE = 'results';
/** The index of the features by their name. */
const BY_NAME = 'name';
/** Holds the total size of all features in bytes, under this name as its only key. */
const TOTAL_STORE = 'total';
/** The features may take this share of the size limit for cached downloads (`byteLimit`), on top of the downloads. */
const SHARE_OF_LIMIT = 0.5;
/** The limit for features in memory. It is enough for the 768 outputs of a ViT-base for each of 20,000 images. */
const MEMORY_BYTES = 2 ** 26;

interface NamedFeatures {
  readonly name: string;
  readonly values: Float32Array<ArrayBuffer>;
}

/** Features by name. No method throws, because a tab can compute all features again. */
export interface FeatureCache {
  /** Return the values with each of these names, or null where there are none. */
  get(names: readonly string[]): Promise<(Float32Array<ArrayBuffer> | null)[]>;
  /** Keep these values, and remove the oldest ones if all together exceed the limit. */
  put(features: readonly NamedFeatures[]): Promise<void>;
}

/** Features in the memory of one tab. */
export class MemoryFeatures implements FeatureCache {
  readonly #values = new Map<string, Float32Array<ArrayBuffer>>();
  #bytes = 0;

  constructor(private readonly maxBytes = MEMORY_BYTES) {}

  async get(names: readonly string[]): Promise<(Float32Array<ArrayBuffer> | null)[]> {
    return names.map((name) => this.#values.get(name) ?? null);
  }

  async put(features: readonly NamedFeatures[]): Promise<void> {
    for (const { name, values } of features) {
      if (this.#values.has(name)) continue;
      this.#values.set(name, values);
      this.#bytes += values.byteLength;
    }
    for (const [name, values] of this.#values) {
      if (this.#bytes <= this.maxBytes) break;
      this.#values.delete(name);
      this.#bytes -= values.byteLength;
    }
  }
}

/** Features in IndexedDB. */
class StoredFeatures implements FeatureCache {
  /** `limit` returns the largest total size in bytes, given the current one. */
  constructor(
    private readonly database: IDBDatabase,
    private readonly limit: (bytes: number) => Promise<number>,
  ) {}

  async get(names: readonly string[]): Promise<(Float32Array<ArrayBuffer> | null)[]> {
    try {
      const index = this.database.transaction(FEATURE_STORE).objectStore(FEATURE_STORE).index(BY_NAME);
      const found = await Promise.all(names.map((name) => resultOf<NamedFeatures | undefined>(index.get(name))));
      return found.map((result) => result?.values ?? null);
    } catch {
      return names.map(() => null);
    }
  }

  async put(features: readonly NamedFeatures[]): Promise<void> {
    try {
      const maxBytes = await this.limit(await this.#total());
      // Transactions that write take turns, also those of different tabs. So the total is always correct.
      const transaction = this.database.transaction([FEATURE_STORE, TOTAL_STORE], 'readwrite', {
        durability: 'relaxed',
      });
      const isComplete = completion(transaction);
      await Promise.all([isComplete, this.#addAndEvict(transaction, features, maxBytes)]);
    } catch {
      // The disk is full, or the user has deleted the website's data.
    }
  }

  async #total(): Promise<number> {
    const total = this.database.transaction(TOTAL_STORE).objectStore(TOTAL_STORE).get(TOTAL_STORE);
    return (await resultOf<number | undefined>(total)) ?? 0;
  }

  /** Add the features that are new, remove the oldest ones beyond `maxBytes`, and update the total size. */
  async #addAndEvict(transaction: IDBTransaction, features: readonly NamedFeatures[], maxBytes: number): Promise<void> {
    const stored = transaction.objectStore(FEATURE_STORE);
    const total = transaction.objectStore(TOTAL_STORE);
    let bytes = (await resultOf<number | undefined>(total.get(TOTAL_STORE))) ?? 0;
    for (const { name, values } of features) {
      // Another tab may have computed the same features.
      if ((await resultOf(stored.index(BY_NAME).getKey(name))) !== undefined) continue;
      // Store a copy, because IndexedDB would store the whole buffer behind a view.
      stored.add({ name, values: values.slice() } satisfies NamedFeatures);
      bytes += values.byteLength;
    }
    if (bytes > maxBytes) bytes -= await removeOldest(stored, bytes - maxBytes);
    total.put(bytes, TOTAL_STORE);
  }
}

/** Remove the oldest features until this many bytes are free or none is left. Return the removed bytes. */
async function removeOldest(stored: IDBObjectStore, bytes: number): Promise<number> {
  const request = stored.openCursor();
  let removed = 0;
  while (removed < bytes) {
    const cursor = await resultOf(request);
    if (cursor === null) break;
    removed += (cursor.value as NamedFeatures).values.byteLength;
    cursor.delete();
    cursor.continue();
  }
  return removed;
}

/**
 * Return the device's cache, or one in memory if the browser blocks storage. The database is created on first use.
 */
export function deviceFeatures(
  estimate = async (): Promise<StorageEstimate> => (await navigator.storage?.estimate()) ?? {},
): FeatureCache {
  let opened: Promise<FeatureCache> | null = null;
  const cache = (): Promise<FeatureCache> => (opened ??= open(estimate));
  return {
    get: async (names) => (await cache()).get(names),
    put: async (added) => (await cache()).put(added),
  };
}

async function open(estimate: () => Promise<StorageEstimate>): Promise<FeatureCache> {
  try {
    const request = indexedDB.open(DATABASE, 1);
    request.onupgradeneeded = () => {
      const features = request.result.createObjectStore(FEATURE_STORE, { autoIncrement: true });
      features.createIndex(BY_NAME, 'name', { unique: true });
      request.result.createObjectStore(TOTAL_STORE);
    };
    const database = await resultOf(request);
    return new StoredFeatures(database, async (bytes) => SHARE_OF_LIMIT * byteLimit(await estimate(), bytes));
  } catch {
    return new MemoryFeatures();
  }
}
