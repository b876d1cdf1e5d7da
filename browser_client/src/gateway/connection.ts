/**
 * The WebSocket connection to the gateway: handshake, heartbeats, and reconnection after a failure.
 *
 * The client opens with `hello`, and the gateway replies with `welcome`. A lease can outlast a connection, so that
 * training goes on across a reconnect.
 */
import { CheckError, parseJson } from '../schemas/checks';
import { PROTOCOL_VERSION, REPLACED, SILENT_HEARTBEATS } from '../schemas/generated/constants';
import { type ClientMessage, ServerMessage, type Welcome } from '../schemas/generated/protocol';
import type { UploadChannel } from './upload';

/** Milliseconds for opening the WebSocket and receiving the gateway's `welcome`. */
const HANDSHAKE_TIMEOUT_MS = 10_000;
/** Longest delay before the first attempt to reconnect, in milliseconds. It doubles with every failed attempt. */
const FIRST_DELAY_MS = 500;
/** Limit of this doubling, in milliseconds, so that clients return soon after a long outage of the gateway. */
const MAX_DELAY_MS = 30_000;
/** HTTP status of the gateway's response to a plain HTTP request for its WebSocket path. */
const UPGRADE_REQUIRED = 426;
const NO_UPGRADES =
  'the gateway answers, but no WebSocket opens. Probably the proxy does not forward WebSocket upgrades, or changes ' +
  'the header Host. Its operator finds the settings under "Behind a proxy" in docs/operate/deployment.md ' +
  'on the gateway';
const HANGS =
  'the gateway answers, but its WebSocket hangs. This browser, a filter in the network or a proxy holds it back. ' +
  'Try another browser or network';

/** In the state `waiting`, the connection was lost and the next attempt to connect is due later. */
export type ConnectionState = 'closed' | 'connecting' | 'open' | 'waiting';

/** The members of WebSocket that are used, so that tests can supply a fake. */
export type Socket = Pick<WebSocket, 'send' | 'close' | 'onopen' | 'onmessage' | 'onclose' | 'onerror' | 'binaryType'>;

export interface ConnectionOptions {
  readonly url: string;
  readonly token: string;
  readonly client: string;
  readonly engine: () => string;
  /** GFLOP/s, or null if unknown. */
  readonly speed: () => number | null;
  /** Leases of the client's unfinished tasks, which each `hello` asks the gateway to resume. */
  readonly resume: () => readonly string[];
  /** The run in which the client trains on own examples, if the gateway is to keep a task of each round for them. */
  readonly ownRun?: () => string | undefined;
  /** True for a visitor, who gets only places. */
  readonly isVisitor?: boolean;
  readonly onWelcome: (welcome: Welcome) => void;
  /** Also receives the problems that the connection finds itself, as messages of the type `error`. */
  readonly onMessage: (message: Exclude<ServerMessage, Welcome>) => void;
  readonly onState: (state: ConnectionState) => void;
  /** Tests replace the browser's functions through these four options. */
  readonly open?: (url: string) => Socket;
  readonly fetch?: typeof fetch;
  readonly now?: () => number;
  readonly random?: () => number;
}

/**
 * Reconnects by itself until `stop` is called. It sets no timers, because browsers throttle those of hidden pages.
 * Instead, its creator must call `tick`, which handles all timeouts, a few times a second. A web worker gives the
 * rhythm, because its timers are not throttled.
 *
 * `start` leads from `closed` to `connecting`, and the gateway's `welcome` from there to `open`. A failure or timeout
 * in either state leads to `waiting`, and after a growing delay back to `connecting`.
 */
export class Connection implements UploadChannel {
  #state: ConnectionState = 'closed';
  #socket: Socket | null = null;
  #welcome: Welcome | null = null;
  /** Failed attempts since the last `welcome`. */
  #attempt = 0;
  /** Attempts in a row in which the WebSocket did not open although the gateway answered over HTTP. */
  #blocked = 0;
  /** When the handshake times out, or in the state `waiting` when the next attempt is due. */
  #deadline = 0;
  #lastSent = 0;
  #lastReceived = 0;

  constructor(private readonly options: ConnectionOptions) {}

  get state(): ConnectionState {
    return this.#state;
  }

  get chunkBytes(): number {
    return this.#welcome?.chunk_bytes ?? 0;
  }

  start(): void {
    if (this.#state === 'closed') this.#connect();
  }

  /** Close the connection and do not reconnect until `start` is called. */
  stop(): void {
    this.#closeSocket();
    this.#attempt = 0;
    this.#setState('closed');
  }

  /** Reconnect, send a ping, or give up a silent connection, whichever is due. */
  tick(): void {
    const now = this.#now();
    if (this.#state === 'waiting' && now >= this.#deadline) this.#connect();
    else if (this.#state === 'connecting' && now >= this.#deadline) {
      void this.#checkProxy(HANGS);
      this.#reconnectLater();
    } else if (this.#state === 'open') {
      // Ping after one interval in which nothing was sent. Give up after several in which nothing was received.
      const heartbeat = this.#welcome!.heartbeat_s * 1000;
      if (now - this.#lastReceived >= SILENT_HEARTBEATS * heartbeat) this.#reconnectLater();
      else if (now - this.#lastSent >= heartbeat) this.send({ type: 'ping' });
    }
  }

  /** Send a message, or drop it if the connection is not open. The next `welcome` shows which leases are left. */
  send(message: ClientMessage): void {
    if (this.#state === 'open') this.#transmit(JSON.stringify(message));
  }

  sendBytes(frame: Uint8Array<ArrayBuffer>): void {
    if (this.#state === 'open') this.#transmit(frame);
  }

  #transmit(data: string | Uint8Array<ArrayBuffer>): void {
    this.#lastSent = this.#now();
    this.#socket?.send(data);
  }

  #connect(): void {
    this.#welcome = null;
    this.#deadline = this.#now() + HANDSHAKE_TIMEOUT_MS;
    this.#setState('connecting');
    const { url, open } = this.options;
    const socket = open ? open(url) : new WebSocket(url);
    this.#socket = socket;
    socket.binaryType = 'arraybuffer';
    let hasOpened = false;
    const onLost = (): void => {
      if (!hasOpened) void this.#checkProxy(NO_UPGRADES);
      this.#reconnectLater();
    };
    socket.onopen = () => {
      hasOpened = true;
      this.#blocked = 0;
      this.#sendHello();
    };
    socket.onmessage = (event: MessageEvent) => this.#receive(event.data);
    socket.onclose = ({ code }: CloseEvent) => {
      const message = "another connection uses this client's name";
      if (code === REPLACED) this.options.onMessage({ type: 'error', code: 'replaced', message });
      onLost();
    };
    socket.onerror = onLost;
  }

  #sendHello(): void {
    const { options } = this;
    const ownRun = options.ownRun?.();
    const hello: ClientMessage = {
      type: 'hello',
      protocol: PROTOCOL_VERSION,
      token: options.token,
      client: options.client,
      engine: options.engine(),
      resume: options.resume(),
      speed: options.speed(),
      protection: true,
      class_sums: true,
      // Only the labels of simulated users have weights.
      ...(options.isVisitor ? { visitor: true } : { weights: true }),
      ...(ownRun && { own_examples_in: ownRun }),
    };
    this.#transmit(JSON.stringify(hello));
  }

  /**
   * Find out whether something blocks WebSockets, and if so report `message`. Browsers hide why a WebSocket did not
   * open, so this checks whether the same path answers over HTTP. A bad network can look the same, so reconnecting goes
   * on.
   */
  async #checkProxy(message: string): Promise<void> {
    const url = this.options.url.replace('ws', 'http');
    const signal = AbortSignal.timeout(HANDSHAKE_TIMEOUT_MS);
    const response = await (this.options.fetch ?? fetch)(url, { signal }).catch(() => null);
    if (this.#state === 'open' || this.#state === 'closed') return;
    this.#blocked = response?.status === UPGRADE_REQUIRED ? this.#blocked + 1 : 0;
    // One such attempt proves nothing: the gateway may have started between the two requests.
    if (this.#blocked > 1) this.options.onMessage({ type: 'error', code: 'proxy', message });
  }

  #receive(data: unknown): void {
    this.#lastReceived = this.#now();
    let message: ServerMessage;
    try {
      message = parseJson(String(data), ServerMessage, 'message');
    } catch (error) {
      if (!(error instanceof CheckError)) throw error;
      this.options.onMessage({
        type: 'error',
        code: 'bad_message',
        message: `invalid message from the gateway: ${error.message}`,
      });
      this.#reconnectLater();
      return;
    }
    if (message.type !== 'welcome') this.options.onMessage(message);
    else if (this.#state === 'connecting') {
      this.#welcome = message;
      this.#attempt = 0;
      this.#setState('open');
      this.options.onWelcome(message);
    }
  }

  #reconnectLater(): void {
    if (this.#state !== 'connecting' && this.#state !== 'open') return;
    this.#closeSocket();
    const maxDelay = Math.min(MAX_DELAY_MS, FIRST_DELAY_MS * 2 ** this.#attempt);
    this.#attempt += 1;
    // Jitter: clients that were disconnected together should not reconnect together.
    const { random = Math.random } = this.options;
    this.#deadline = this.#now() + maxDelay * (0.5 + 0.5 * random());
    this.#setState('waiting');
  }

  #closeSocket(): void {
    const socket = this.#socket;
    this.#socket = null;
    if (socket === null) return;
    socket.onopen = socket.onmessage = socket.onclose = socket.onerror = null;
    socket.close();
  }

  #setState(state: ConnectionState): void {
    this.#state = state;
    this.options.onState(state);
  }

  #now(): number {
    const { now } = this.options;
    return now ? now() : performance.now();
  }
}
