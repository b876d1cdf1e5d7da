/**
 * The site's WebSocket. It shows the coordinator that the tab is there, holds one task at a time, and uploads its sums.
 *
 * A new connection that names no lease gives the task back. That is how it ends an upload, and how a reloaded page
 * gets the task of the old one.
 */
import { socketUrl } from '../../gateway/address';
import { Connection } from '../../gateway/connection';
import { Upload } from '../../gateway/upload';
import type { Assignment, ServerMessage, Welcome } from '../../schemas/generated/protocol';
import { loggedSocket } from './logged_socket';
import type { Packed } from './packing';
import { refusalOf, type Requests } from './requests';
import type { Log } from './sent_log';

/** Milliseconds between two ticks in Node.js, which lacks web workers. */
const TICK_MS = 250;
const OTHER_RUN = 'this tab takes part in another run';

export interface SocketOptions {
  readonly requests: Requests;
  readonly site: string;
  readonly log: Log;
  readonly onChange: () => void;
  /** Gets a Refusal, or the error of the log. */
  readonly onError: (error: unknown) => void;
}

export class TaskSocket {
  /** What blocks WebSockets, or an empty text. */
  obstacle = '';
  readonly #connection: Connection;
  /** The run whose tasks are wanted. */
  #run: string | null = null;
  #isRequested = false;
  #assignment: Assignment | null = null;
  #upload: Upload | null = null;
  #uploadCount = 0;
  #stopTicks = (): void => undefined;

  constructor(private readonly options: SocketOptions) {
    const { requests, site, log, onError } = options;
    this.#connection = new Connection({
      // A browser cannot name its process in a header of a WebSocket.
      url: `${socketUrl(requests.access.gateway)}?process=${requests.device}`,
      token: requests.access.token,
      client: site,
      engine: () => 'site in a browser',
      speed: () => null,
      resume: () => (this.#assignment ? [this.#assignment.lease] : []),
      open: (url) => loggedSocket(url, log, onError),
      onWelcome: (welcome) => this.#onWelcome(welcome),
      onMessage: (message) => this.#onMessage(message),
      onState: (state) => {
        if (state !== 'open') this.#isRequested = false;
      },
    });
  }

  get isOpen(): boolean {
    return this.#connection.state === 'open';
  }

  /** The task that waits for its sums. */
  get unanswered(): Assignment | null {
    return this.#upload === null ? this.#assignment : null;
  }

  /** Connect, unless that was done before. */
  start(): void {
    if (this.#connection.state !== 'closed') return;
    this.#connection.start();
    const tick = (): void => {
      this.#connection.tick();
      if (this.#connection.state === 'open') this.#upload?.tick(this.#connection);
    };
    if (typeof Worker === 'undefined') {
      const timer = setInterval(tick, TICK_MS);
      this.#stopTicks = () => clearInterval(timer);
    } else {
      const ticker = new Worker(new URL('./ticker.ts', import.meta.url), { type: 'module' });
      ticker.onmessage = tick;
      this.#stopTicks = () => ticker.terminate();
    }
  }

  stop(): void {
    this.#stopTicks();
    this.#connection.stop();
  }

  /** Take the tasks of this run, or none. A change ends any upload at once. */
  takeTasksOf(run: string | null): void {
    if (run === this.#run) return;
    const hasTaken = this.#run !== null;
    this.#run = run;
    this.#drop();
    if (hasTaken && this.#connection.state !== 'closed') {
      this.#connection.stop();
      this.#connection.start();
    }
    this.#request();
  }

  /** Upload the sums for a task, unless its lease has ended meanwhile. */
  answer(assignment: Assignment, { bytes, sha256, attached }: Packed): void {
    if (assignment !== this.unanswered) return;
    this.#uploadCount += 1;
    this.#upload = new Upload(assignment.lease, this.#uploadCount, bytes, sha256, attached);
    this.#upload.begin(this.#connection);
  }

  #onWelcome({ resumed }: Welcome): void {
    this.obstacle = '';
    if (this.#assignment && !resumed.includes(this.#assignment.lease)) this.#drop();
    this.#upload?.begin(this.#connection);
    this.#request();
    this.options.onChange();
  }

  #onMessage(message: Exclude<ServerMessage, Welcome>): void {
    switch (message.type) {
      case 'assignment':
        this.#onAssignment(message);
        break;
      case 'upload.offset':
        if (message.upload === this.#upload?.number) this.#upload.offset(message.offset, this.#connection);
        return;
      // The run's events tell what has become of the sums.
      case 'upload.accepted':
      case 'upload.rejected':
      case 'task.revoked':
        if (message.lease === this.#assignment?.lease) this.#drop();
        break;
      case 'error':
        this.#onError(message.code, message.message);
        break;
      case 'pong':
        return;
    }
    this.#request();
    this.options.onChange();
  }

  #onAssignment(assignment: Assignment): void {
    const { lease, task } = assignment;
    this.#isRequested = false;
    if (task.run !== this.#run) {
      this.#connection.send({ type: 'task.failed', lease, reason: OTHER_RUN, refuses_run: true });
    } else if (lease !== this.#assignment?.lease) {
      this.#drop();
      this.#assignment = assignment;
    }
  }

  #onError(code: string, message: string): void {
    const refusal = refusalOf(code, message);
    if (refusal !== null) this.options.onError(refusal);
    else if (code === 'proxy') this.obstacle = `Nothing can be sent, because ${message}.`;
  }

  #request(): void {
    const isFree = this.#assignment === null && !this.#isRequested;
    if (this.#run === null || !isFree || this.#connection.state !== 'open') return;
    this.#isRequested = true;
    this.#connection.send({ type: 'ready' });
  }

  #drop(): void {
    this.#assignment = null;
    this.#upload = null;
  }
}
