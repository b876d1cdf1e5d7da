/** Fakes of the WebSocket, the clock, Cache Storage and Web Locks, which the tests control. */
import { Connection, type ConnectionOptions, type Socket } from '../src/gateway/connection';
import { type CacheStore, type Locks, ObjectCache } from '../src/objects/cache';
import { PROTOCOL_VERSION } from '../src/schemas/generated/constants';
import type { ClientMessage, ServerMessage } from '../src/schemas/generated/protocol';

export class FakeSocket implements Socket {
  binaryType: BinaryType = 'blob';
  onopen: Socket['onopen'] = null;
  onmessage: Socket['onmessage'] = null;
  onclose: Socket['onclose'] = null;
  onerror: Socket['onerror'] = null;
  closed = false;
  readonly sent: ClientMessage[] = [];
  readonly frames: Uint8Array[] = [];

  send(data: Parameters<Socket['send']>[0]): void {
    if (typeof data === 'string') this.sent.push(JSON.parse(data) as ClientMessage);
    else this.frames.push(data as Uint8Array);
  }

  close(): void {
    this.closed = true;
  }

  open(): void {
    this.onopen?.call(this as unknown as WebSocket, new Event('open'));
  }

  receive(message: ServerMessage | string): void {
    const data = typeof message === 'string' ? message : JSON.stringify(message);
    this.onmessage?.call(this as unknown as WebSocket, { data } as MessageEvent);
  }

  disconnect(): void {
    this.onclose?.call(this as unknown as WebSocket, {} as CloseEvent);
  }

  types(): string[] {
    return this.sent.map(({ type }) => type);
  }
}

export const WELCOME = {
  type: 'welcome',
  protocol: PROTOCOL_VERSION,
  heartbeat_s: 5,
  lease_s: 30,
  chunk_bytes: 8,
  resumed: [],
} as const;

export class FakeNetwork {
  now = 0;
  readonly sockets: FakeSocket[] = [];

  connection(handlers: Partial<ConnectionOptions> = {}): Connection {
    return new Connection({
      url: 'ws://gateway/ws',
      token: 'secret',
      client: 'tab-1',
      engine: () => 'engine',
      speed: () => 20,
      resume: () => [],
      onWelcome: () => undefined,
      onMessage: () => undefined,
      onState: () => undefined,
      open: () => {
        this.sockets.push(new FakeSocket());
        return this.socket;
      },
      fetch: () => Promise.reject(new TypeError('offline')),
      now: () => this.now,
      random: () => 1,
      ...handlers,
    });
  }

  get socket(): FakeSocket {
    return this.sockets.at(-1)!;
  }

  /** Accept the newest socket and send a welcome. */
  welcome(resumed: readonly string[] = []): void {
    this.socket.open();
    this.socket.receive({ ...WELCOME, resumed });
  }
}

export class MemoryStore implements CacheStore {
  readonly kept = new Map<string, Response>();
  async match(url: RequestInfo | URL): Promise<Response | undefined> {
    return this.kept.get(String(url))?.clone();
  }
  async put(url: RequestInfo | URL, response: Response): Promise<void> {
    this.kept.set(String(url), response);
  }
  async delete(url: RequestInfo | URL): Promise<boolean> {
    return this.kept.delete(String(url));
  }
  async keys(): Promise<readonly Request[]> {
    return [...this.kept.keys()].map((url) => new Request(url));
  }
}

/** Web Locks of one browser. Exclusive locks take turns, shared ones are granted immediately. */
export class MemoryLocks {
  readonly #shared = new Set<LockInfo>();
  #queue: Promise<unknown> = Promise.resolve();

  async request<T>(name: string, options: LockOptions, work: () => Promise<T>): Promise<T> {
    if (options.mode !== 'shared') {
      const result = this.#queue.then(work);
      this.#queue = result.catch(() => undefined);
      return result;
    }
    const lock = { name };
    this.#shared.add(lock);
    return work().finally(() => this.#shared.delete(lock));
  }

  async query(): Promise<LockManagerSnapshot> {
    return { held: [...this.#shared] };
  }
}

/** Return the cache of one tab. Tabs of one browser share `store` and `locks`. The origin may store `quota` bytes. */
export function memoryCache(
  folder: string,
  store = new MemoryStore(),
  locks = new MemoryLocks(),
  quota = Infinity,
): ObjectCache {
  const sizes = (): number[] => [...store.kept.keys()].map((url) => Number(new URL(url).searchParams.get('size')));
  const estimate = async (): Promise<StorageEstimate> => ({
    quota,
    usage: sizes().reduce((sum, size) => sum + size, 0),
  });
  return new ObjectCache(folder, store, locks as unknown as Locks, estimate);
}
