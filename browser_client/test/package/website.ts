/**
 * A website with fedbus-client in happy-dom. The test plays its gateway and its workers, and all between them is real.
 * The clock moves only through `pass`.
 */
import { afterEach, beforeEach, vi } from 'vitest';
import * as database from '../../src/objects/database';
import type { About, Prediction } from '../../src/package/api';
import type { Labelled, Reply, ToWorker } from '../../src/package/worker/messages';
import { PROTOCOL_VERSION } from '../../src/schemas/generated/constants';
import type { ServerMessage, Statement } from '../../src/schemas/generated/protocol';
import type { OwnExamples } from '../../src/training/own_examples';
import { writeVectors } from '../../src/training/shards';
import type { TrainerCommand, TrainerEvent } from '../../src/training/trainer';
import { FakeSocket, WELCOME } from '../fakes';
import { protectionOf } from '../privacy/helpers';
import { refOf, utf8 } from './toy_model';

export const GATEWAY = 'https://gateway.invalid/';
export const TOKEN = 'fb_id_secret';
export const CLASSES = ['ham', 'spam', 'eggs'];
const REF = refOf(utf8('an object'));
const METRICS = { predictions: [], examples: 1, losses: [] } as never;

/** The shard into which the model's worker converts these texts. It has their lengths. */
export const shardOf = (...texts: string[]): Uint8Array<ArrayBuffer> =>
  writeVectors({ count: texts.length, size: 1, data: Float32Array.from(texts, ({ length }) => length) });
export const idOf = (text: string): string => refOf(utf8(text)).sha256;

/** Return the field `helpers` of a run whose helpers have signed these terms. */
export function signed(run: string, terms: Partial<Statement> = {}, names = ['own', 'north']): object {
  const { helpers } = protectionOf({ run, ...terms }, names);
  return Object.fromEntries(names.map((name, index) => [name, helpers[index]]));
}

export class FakeWorker extends EventTarget {
  readonly posted: (TrainerCommand | ToWorker)[] = [];
  readonly name: string;
  isTerminated = false;
  onmessage: ((event: MessageEvent) => void) | null = null;
  onerror: ((event: Partial<ErrorEvent>) => void) | null = null;

  constructor(_: string, { name }: { name: string }) {
    super();
    this.name = name;
    site.workers.push(this);
    queueMicrotask(() => this.dispatchEvent(new MessageEvent('message', { data: 'loaded' })));
  }

  postMessage(message: TrainerCommand | ToWorker): void {
    this.posted.push(message);
    queueMicrotask(() => {
      if (message.type === 'settings') this.reply({ type: 'ready', engine: 'toy', reason: 'the only one' });
      if (message.type === 'measure') this.reply({ type: 'measured', speed: 2, threaded: false, reason: 'fast' });
      if (message.type === 'call' && !site.held.includes(message.method)) this.answer(message.method, message.request);
    });
  }

  /** Happy-dom would also call `onmessage` for a dispatched event. */
  override dispatchEvent(event: Event): boolean {
    const { onmessage } = this;
    this.onmessage = null;
    const result = super.dispatchEvent(event);
    this.onmessage = onmessage;
    return result;
  }

  reply(data: TrainerEvent | Reply): void {
    if (!this.isTerminated) this.onmessage?.({ data } as MessageEvent);
  }

  terminate(): void {
    this.isTerminated = true;
  }

  /** Return the messages of one type, or the requests of the calls of one method. */
  got<T = Record<string, unknown>>(wanted: string): T[] {
    return this.posted.flatMap((message) => {
      if (message.type === 'call') return message.method === wanted ? [message.request as T] : [];
      return message.type === wanted ? [message as T] : [];
    });
  }

  /** Answer a call as a model's worker would. */
  answer(method: string, request?: unknown): void {
    if (method === 'load' || method === 'update') {
      this.reply({ type: 'about', about: { ...site.about, round: site.model.round } });
    }
    this.reply({ type: 'result', value: resultOf(method, request as Labelled) });
  }
}

function resultOf(method: string, request: Labelled): unknown {
  if (method === 'predict') return [site.predictions];
  if (method === 'save') return new Blob(['initial weights']);
  if (!method.startsWith('convert')) return true;
  const texts = request.examples as string[];
  const labels = request.labels.map((label) => CLASSES.indexOf(label as string));
  const each = texts.map((example, at) => {
    const content = { shard: shardOf(example), example };
    return { id: idOf(example), label: request.labels[at], index: labels[at], content };
  });
  return method === 'convert' ? { noun: 'texts', labels, shard: shardOf(...texts) } : { noun: 'texts', each };
}

let sites = 0;

class Website {
  /** The package remembers runs and manifests until the page closes, so each test has its own. */
  readonly run = `shop${sites++}`;
  readonly artifacts = refOf(utf8(this.run));
  readonly line: Record<string, unknown> = { run: this.run, status: 'running', artifacts: this.artifacts };
  readonly info = { version: '1', protocols: [PROTOCOL_VERSION], hello: [], origin_allowed: true, package: '' };
  readonly me: Record<string, unknown> = { role: 'train', run: this.run, steers: false };
  readonly places = { round: 1, count: 3, taken: 0, max_examples: 5 };
  readonly model = {
    artifacts: this.artifacts,
    weights: REF,
    round: 0,
    is_open: true,
    places: this.places as object | null,
  };
  readonly manifest = {
    files: { trainable: { ...REF, size: 2.2e6 }, step: { ...REF, size: 4.4e6 }, checkpoint: { ...REF, size: 9e6 } },
    engines: { step: ['step'] } as object,
    model: { classes: CLASSES, tokens: 9 },
  };
  runs = [this.line];
  /** The digests that receipts list, by place. */
  readonly counted: Record<string, string> = {};
  isDown = false;
  readonly requests: { path: string; token: string | null }[] = [];

  about = { name: 'toy', input: 'texts', shape: [9], classes: CLASSES } as unknown as About;
  predictions: Prediction[] = [0.7, 0.2, 0.1].map((score, at) => ({ label: CLASSES[(at + 1) % 3]!, score }));
  /** The methods of a model whose calls the test answers itself. */
  held: string[] = [];
  readonly workers: FakeWorker[] = [];
  readonly sockets: FakeSocket[] = [];
  /** The records in IndexedDB, by the JSON of their keys. */
  stored = new Map<string, unknown>();
  isDiskFull = false;
  #leases = 0;

  /** Make the run one that learns from class sums of its visitors. */
  openForVisitors(): void {
    Object.assign(this.line, { has_visitors: true, has_class_sums: true, started_at: '2026-01-02' });
  }

  finish(): void {
    this.line.status = 'completed';
    Object.assign(this.model, { is_open: false, places: null });
  }

  respond(url: string | URL, init?: RequestInit): Response {
    const path = new URL(url).pathname.slice(1);
    this.requests.push({ path, token: new Headers(init?.headers).get('authorization') });
    if (this.isDown) throw new TypeError('offline');
    const bodies: Record<string, unknown> = {
      'client.json': this.info,
      me: this.me,
      runs: this.runs,
      [`objects/${this.artifacts.sha256}`]: this.manifest,
      'models/toy/manifest.json': this.manifest,
      [`runs/${this.run}/model`]: { ...this.model, standings: [{ pseudonym: 'visitor-7', dropped: [] }] },
      [`runs/${this.run}/preview`]: { input: 'texts', bytes: 12e6, gpu_bytes: 30e6 },
    };
    const body = path.includes('/receipts/') ? { is_final: true, counted: this.counted } : bodies[path];
    return new Response(JSON.stringify(body ?? null));
  }

  /** The workers with this name that have not been ended. */
  living(name: string): FakeWorker[] {
    return this.workers.filter((worker) => worker.name === name && !worker.isTerminated);
  }

  get trainer(): FakeWorker {
    return this.living('trainer').at(-1)!;
  }

  /** The examples that the trainer has been told to use. */
  get own(): OwnExamples | null {
    return this.trainer.got<{ examples: OwnExamples }>('own').at(-1)?.examples ?? null;
  }

  get socket(): FakeSocket {
    return this.sockets.at(-1)!;
  }

  get isConnected(): boolean {
    return this.sockets.some(({ closed }) => !closed);
  }

  /** The digests of all updates that the page has begun to upload. */
  get uploads(): string[] {
    const messages = this.sockets.flatMap(({ sent }) => sent);
    return messages.flatMap((message) => (message.type === 'upload.begin' ? [message.sha256] : []));
  }

  async send(message: ServerMessage): Promise<void> {
    this.socket.receive(message);
    await pass();
  }

  async welcome(): Promise<void> {
    this.socket.open();
    await this.send(WELCOME);
  }

  /** Assign a task of the open round, and return its lease. */
  async assign(): Promise<string> {
    const lease = `lease-${this.#leases++}`;
    const task = { run: this.run, round: this.places.round, user: 'place-1', labels: [], spec: REF, seed: 0 };
    await this.send({ type: 'assignment', lease, task } as never);
    return lease;
  }

  /** Let the trainer finish a task. The digest of its update is `idOf(lease)`. */
  async compute(lease: string): Promise<void> {
    // An update of several chunks begins with a message that names it.
    const bytes = new Uint8Array(2 * WELCOME.chunk_bytes);
    this.trainer.reply({ type: 'done', lease, bytes, sha256: idOf(lease), metrics: METRICS });
    await pass();
  }

  accept(lease: string): Promise<void> {
    return this.send({ type: 'upload.accepted', lease, upload: 1 });
  }

  /** Take a waiting client through a whole task, and return its lease. */
  async serveTask(): Promise<string> {
    await this.welcome();
    const lease = await this.assign();
    await this.compute(lease);
    await this.accept(lease);
    return lease;
  }
}

export let site: Website;

/** Turns of the event loop in which the longest chain of requests ends. Reading a response takes some. */
const TURNS = 12;

/** Let the page do all that it can, also in the following milliseconds. */
export async function pass(ms = 0): Promise<void> {
  await vi.advanceTimersByTimeAsync(ms);
  for (let turn = 0; turn < TURNS; turn++) {
    if (turn % 4 === 0) await vi.dynamicImportSettled();
    await vi.advanceTimersByTimeAsync(0);
  }
}

/** Replace IndexedDB by `site.stored`. Transactions take turns, and one that throws changes nothing. */
function storeInMemory(): void {
  const request = (result: unknown): object => {
    const pending = { result: structuredClone(result), onsuccess: () => undefined };
    queueMicrotask(() => pending.onsuccess());
    return pending;
  };
  const transact = async (work: (store: IDBObjectStore) => Promise<unknown>): Promise<unknown> => {
    const records = new Map(site.stored);
    const result = await work({
      get: (key: unknown) => request(records.get(JSON.stringify(key))),
      getAllKeys: () => request([...records.keys()].filter((key) => key[0] === '"').map((key) => JSON.parse(key))),
      put: (value: unknown, key: unknown) => records.set(JSON.stringify(key), structuredClone(value)),
      delete: (key: unknown) => records.delete(JSON.stringify(key)),
    } as never);
    if (site.isDiskFull && records.size > site.stored.size) throw new Error('QuotaExceededError');
    site.stored = records;
    return result;
  };
  let last: Promise<unknown> = Promise.resolve();
  vi.spyOn(database, 'inStore').mockImplementation((_, __, work) => {
    last = last.catch(() => undefined).then(() => transact(work));
    return last;
  });
  vi.stubGlobal('indexedDB', { databases: async () => (site.stored.size > 0 ? [{ name: 'fedbus-visitor' }] : []) });
  vi.stubGlobal('IDBKeyRange', { upperBound: () => null });
}

/** Make the search for other runs' answers wait, as on a slow disk. The result lets it go on. */
export function holdStoredRuns(): () => Promise<void> {
  let release!: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  const { databases } = indexedDB;
  vi.stubGlobal('indexedDB', { databases: () => released.then(databases) });
  return async () => {
    release();
    await pass();
  };
}

function channelsInMemory(): void {
  const channels: Channel[] = [];
  class Channel extends EventTarget {
    constructor(readonly name: string) {
      super();
      channels.push(this);
    }

    postMessage(data: unknown): void {
      const others = channels.filter((other) => other !== this && other.name === this.name);
      for (const other of others) queueMicrotask(() => other.dispatchEvent(new MessageEvent('message', { data })));
    }

    close(): void {
      channels.splice(channels.indexOf(this), 1);
    }
  }
  vi.stubGlobal('BroadcastChannel', Channel);
}

/** Call this once at the top of a test file. A test must stop its clients, or add its elements to the page. */
export function useWebsite(): void {
  beforeEach(() => {
    site = new Website();
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    vi.stubGlobal('requestAnimationFrame', queueMicrotask);
    vi.stubGlobal('fetch', async (url: string, init?: RequestInit) => site.respond(url, init));
    vi.stubGlobal('origin', location.origin);
    vi.stubGlobal('isSecureContext', true);
    vi.stubGlobal('crossOriginIsolated', false);
    vi.stubGlobal('Worker', FakeWorker);
    vi.stubGlobal(
      'WebSocket',
      class extends FakeSocket {
        constructor() {
          super();
          site.sockets.push(this);
        }
      },
    );
    vi.spyOn(console, 'error').mockReturnValue();
    vi.spyOn(console, 'warn').mockReturnValue();
    storeInMemory();
    channelsInMemory();
  });
  afterEach(async () => {
    document.body.replaceChildren();
    await vi.advanceTimersByTimeAsync(0);
    vi.useRealTimers();
    vi.restoreAllMocks();
    vi.unstubAllGlobals();
  });
}

/** Return the result of a call, once the page has also done all that follows from it. */
export async function after<T>(call: Promise<T>): Promise<T> {
  await Promise.allSettled([call, pass()]);
  return call;
}
