/** Downloads objects by digest: resumes after a lost connection, verifies the bytes, and caches them for all tabs. */
import type { Ref } from '../schemas/generated/protocol';
import type { ObjectCache } from './cache';
import { sha256Hex } from './digest';
import { isWebPage, MAX_RETRIES, retryDelayMs, sleep } from './requests';
import { isStall, within } from './stalls';

/** Milliseconds without new bytes after which a download is aborted and resumed where it stopped. */
const STALL_TIMEOUT_MS = 20_000;
/** This many stalls without progress between them end a download. */
const MAX_STALLS = 2;

export type ObjectErrorCode = 'object_missing' | 'object_corrupt' | 'object_unreachable';

export class ObjectError extends Error {
  override readonly name = 'ObjectError';
  constructor(
    readonly code: ObjectErrorCode,
    message: string,
  ) {
    super(message);
  }
}

export type OnDownload = (ref: Ref, loaded: number) => void;

export class ObjectStore {
  readonly #pending = new Map<string, Promise<Uint8Array<ArrayBuffer>>>();
  /** False without a cache, or if it did not store the latest object. Requests then use the browser's HTTP cache. */
  #isCaching: boolean;

  /** `source` is the URL before the digest, ending in a slash, or a function that returns the URL of an object. */
  constructor(
    private readonly source: string | ((ref: Ref) => string),
    private readonly cache: ObjectCache | null,
    private readonly onDownload: OnDownload = () => undefined,
    private readonly fetchFrom: typeof fetch = (...args) => fetch(...args),
    private readonly wait = sleep,
  ) {
    this.#isCaching = cache !== null;
  }

  /**
   * Return the verified bytes of an object, or throw ObjectError. Simultaneous calls for one object share a download.
   *
   * If the object is the model of a round, `modelOf` is the name of its run. The cache can then evict the object when
   * the run's next model arrives.
   */
  get(ref: Ref, modelOf: string | null = null): Promise<Uint8Array<ArrayBuffer>> {
    let pending = this.#pending.get(ref.sha256);
    if (pending === undefined) {
      pending = this.#get(ref, modelOf).finally(() => this.#pending.delete(ref.sha256));
      this.#pending.set(ref.sha256, pending);
    }
    return pending;
  }

  /** Keep these objects in the cache, until the next call with the same `purpose`, which is a label such as "task". */
  need(purpose: string, refs: Iterable<Ref>): void {
    this.cache?.need(purpose, refs);
  }

  async #get({ sha256, size }: Ref, modelOf: string | null): Promise<Uint8Array<ArrayBuffer>> {
    const object = { sha256, size, modelOf };
    const cached = (await this.cache?.get(object)) ?? null;
    if (cached !== null) {
      if ((await sha256Hex(cached)) === sha256) return cached;
      await this.cache?.delete(object);
    }
    const { source } = this;
    const bytes = await this.#download(typeof source === 'string' ? source + sha256 : source(object), object);
    if ((await sha256Hex(bytes)) !== sha256) {
      throw new ObjectError('object_corrupt', `the bytes of object ${sha256} do not match its digest`);
    }
    this.#isCaching = (await this.cache?.put(object, bytes)) ?? false;
    return bytes;
  }

  /** Request the missing bytes until all have arrived. Throws ObjectError after too many attempts without progress. */
  async #download(url: string, ref: Ref): Promise<Uint8Array<ArrayBuffer>> {
    const partial = new PartialObject(ref, this.onDownload);
    let furthest = 0;
    let stalls = 0;
    for (let attempt = 0; ; attempt++) {
      let hasStalled = false;
      try {
        await this.#attempt(url, partial);
        if (partial.complete) return partial.bytes;
      } catch (error) {
        if (error instanceof ObjectError) throw error;
        hasStalled = isStall(error);
      }
      // Count only attempts without progress: a large download may be interrupted often and still complete.
      // A server without ranges starts over each time, so only bytes beyond all earlier attempts are progress.
      if (partial.loaded > furthest) {
        furthest = partial.loaded;
        attempt = 0;
        stalls = 0;
      }
      if (hasStalled) stalls += 1;
      if (attempt >= MAX_RETRIES || stalls >= MAX_STALLS) {
        throw new ObjectError(
          'object_unreachable',
          `the download of object ${ref.sha256} stopped at byte ${partial.loaded} of ${ref.size}`,
        );
      }
      await this.wait(retryDelayMs(attempt));
    }
  }

  /**
   * Request the missing bytes once. Returns when the response ends, even if bytes are still missing. Throws
   * ObjectError if a retry cannot help, and any other error if the connection is lost.
   */
  async #attempt(url: string, partial: PartialObject): Promise<void> {
    const connection = new AbortController();
    try {
      const request = this.fetchFrom(url, {
        headers: partial.loaded > 0 ? { range: `bytes=${partial.loaded}-` } : {},
        cache: this.#isCaching ? 'no-store' : 'default',
        signal: connection.signal,
      });
      const response = await within(STALL_TIMEOUT_MS, request);
      if ([401, 403, 404].includes(response.status)) {
        throw new ObjectError(
          'object_missing',
          `the gateway did not provide object ${partial.ref.sha256} (${response.status})`,
        );
      }
      // Any other failure, such as a 503, may pass, so the caller tries again.
      if (!response.ok || response.body === null) return;
      // A server that ignores the range sends the object from its start.
      if (response.status !== 206) partial.loaded = 0;
      const reader = response.body.getReader();
      for (;;) {
        const part = await within(STALL_TIMEOUT_MS, reader.read());
        if (part.done) break;
        partial.add(part.value);
      }
      // The type alone proves nothing, because a server may also give it to the real file.
      if (isWebPage(response) && !partial.complete) {
        throw new ObjectError('object_missing', `the server sends a web page for object ${partial.ref.sha256}`);
      }
    } catch (error) {
      connection.abort();
      throw error;
    }
  }
}

/** The bytes of one object that have arrived so far. */
class PartialObject {
  readonly bytes: Uint8Array<ArrayBuffer>;
  loaded = 0;

  constructor(
    readonly ref: Ref,
    private readonly onDownload: OnDownload,
  ) {
    this.bytes = new Uint8Array(ref.size);
  }

  get complete(): boolean {
    return this.loaded === this.ref.size;
  }

  add(part: Uint8Array): void {
    if (this.loaded + part.length > this.ref.size) {
      throw new ObjectError('object_corrupt', `object ${this.ref.sha256} is longer than ${this.ref.size} bytes`);
    }
    this.bytes.set(part, this.loaded);
    this.loaded += part.length;
    this.onDownload(this.ref, this.loaded);
  }
}
