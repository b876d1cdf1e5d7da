/**
 * The state machine of a browser client, between a `Connection` to the gateway and a `Trainer` in a worker.
 *
 * The client sends `ready`, and the gateway assigns a task under a lease. A task goes from `queued` through `training`
 * to `uploading`. After a lost connection, the gateway's `welcome` lists the leases that still hold. Events end in
 * `#proceed`, which takes the next step.
 *
 * The client reports less about masked tasks, and about tasks on own examples.
 */
import type { Terms } from '../privacy/policy';
import { ERROR_CODES, MAX_REASON, NO_FAULT } from '../schemas/generated/constants';
import type {
  Assignment,
  ServerMessage,
  Task,
  TaskFailed,
  UploadRejected,
  Welcome,
} from '../schemas/generated/protocol';
import { type Fault, faultOf } from '../training/fault';
import type { TaskProgress } from '../training/task';
import type { TaskContents, Trainer, TrainerEvent } from '../training/trainer';
import type { Connection, ConnectionOptions, ConnectionState } from './connection';
import { Upload } from './upload';

/** Tasks that wait or train: one trains while the data of the next is downloaded. */
const MAX_UNTRAINED_TASKS = 2;
/**
 * All tasks, including those whose updates are uploading. The client requests a task only while it is below both
 * limits. So two updates can upload while one task trains and one waits. A third upload leaves no room for the waiting
 * task, and a fourth stops the training until an upload ends. The gateway's own limit is much higher, at 64.
 */
const MAX_TASKS = 4;
/**
 * Failed tasks in a row after which the client stops. Further ones would probably fail too, and other clients can do
 * them.
 */
const MAX_CONSECUTIVE_FAILURES = 3;
/** Milliseconds between two progress messages of a masked task. One for each step would reveal the number of steps. */
const MASKED_PROGRESS_MS = 1_000;
/** The reason that the gateway gets for a failure of a masked task. The real one could describe the examples. */
const MASKED_FAILURE = 'the task failed; a run with secure aggregation gets no details';
/** A code of the message `error`. The connection also reports its close reason `replaced` as one. */
type ErrorCode = (typeof ERROR_CODES)[number] | 'replaced';
/** Gateway errors that would recur after reconnecting with the same settings. */
const FINAL_CODES: readonly string[] = ['token', 'role', 'name_taken', 'version', 'replaced'] satisfies ErrorCode[];

/** A task that this client has leased, and its state. */
export interface ActiveTask {
  readonly lease: string;
  readonly task: Task;
  stage: 'queued' | 'training' | 'uploading';
  /** The task's examples for display, with its `terms` and whether they are `own`. Null until they are loaded. */
  contents: TaskContents | null;
  /** The predicted class of each example. */
  predictions: readonly number[];
  progress: TaskProgress | null;
  upload: Upload | null;
}
/** The state of the client, as the dashboard shows it. */
export interface ClientView {
  connection: ConnectionState;
  /** True while the client takes tasks: from `start` until it pauses, ends or fails. */
  running: boolean;
  /** True from `pause` until the client starts again or ends. */
  paused: boolean;
  /** Empty until the trainer has chosen an engine. */
  engine: string;
  /** Why this engine was chosen. */
  engineReason: string;
  /** GFLOP/s, or null if unknown. */
  speed: number | null;
  /** The measured speeds as text. Empty until the measurement is complete. */
  speedReason: string;
  /** The task in training. */
  current: ActiveTask | null;
  /** The latest task with loaded data. While `current` is still downloading, this is the one before it. */
  shown: ActiveTask | null;
  /** The latest predictions for own examples, or null before there are any. */
  guesses: Extract<TrainerEvent, { type: 'guessed' }> | null;
  /** Why the person's own examples are not used any more, or an empty string. */
  ownProblem: string;
  /** Number of accepted updates from own examples, since the person has chosen them. */
  ownDone: number;
  uploads: readonly Upload[];
  /** Number of accepted updates. */
  done: number;
  /** Number of rejected updates, except those that are not this client's fault. */
  rejected: number;
  download: { readonly loaded: number; readonly size: number } | null;
  /** The latest error message, or an empty string. */
  problem: string;
  /** The same error with its code, or null. */
  fault: Fault | null;
  /** True if the client has stopped because of an error. It does not reconnect until `start` is called. */
  stuck: boolean;
}

export type OpenConnection = (
  handlers: Pick<ConnectionOptions, 'engine' | 'speed' | 'resume' | 'ownRun' | 'onWelcome' | 'onMessage' | 'onState'>,
) => Connection;

/**
 * Decide whether an update may be uploaded. After false, the task stays in the stage `training` and blocks the next
 * one, so the callback must also end the client or the task's lease.
 */
export type MayUpload = (task: ActiveTask, sha256: string) => Promise<boolean>;

type Done = Extract<TrainerEvent, { type: 'done' }>;

export class Client {
  readonly view: ClientView = {
    connection: 'closed',
    running: false,
    paused: false,
    engine: '',
    engineReason: '',
    speed: null,
    speedReason: '',
    current: null,
    shown: null,
    guesses: null,
    ownProblem: '',
    ownDone: 0,
    uploads: [],
    done: 0,
    rejected: 0,
    download: null,
    problem: '',
    fault: null,
    stuck: false,
  };
  /** The tasks by their lease. */
  readonly #tasks = new Map<string, ActiveTask>();
  readonly #connection: Connection;
  #isMeasureRequested = false;
  /** Why the trainer's worker has ended, if it has. It cannot be started again. */
  #crash: string | null = null;
  /** True from sending `ready` until a task arrives or the connection ends, so that only one request is open. */
  #isTaskRequested = false;
  /** The number of the latest upload. The gateway's `upload.offset` names an upload by its number. */
  #uploadCount = 0;
  #consecutiveFailures = 0;
  /** The task of the latest accepted update, which the page may keep showing after its lease has ended. */
  #lastAccepted: ActiveTask | null = null;
  #maskedProgressAt = -Infinity;
  /** Whether the trainer has refused a run for too little protection since the person's policy last changed. */
  #hasRefused = false;
  #maxTasks = MAX_TASKS;
  #ownRun: string | undefined;

  constructor(
    private readonly trainer: Trainer,
    open: OpenConnection,
    private readonly onChange: () => void,
    /** Called when a task of a protected run begins. */
    private readonly onTerms: (terms: Terms) => void = () => undefined,
    private readonly mayUpload?: MayUpload,
  ) {
    trainer.onEvent = (event) => this.#onTrainerEvent(event);
    trainer.onCrash = (reason) => {
      this.#crash = `the training worker stopped, reload the page: ${reason}`;
      this.#fail(this.#crash);
    };
    this.#connection = open({
      engine: () => this.view.engine,
      speed: () => this.view.speed,
      resume: () => [...this.#tasks.keys()],
      ownRun: () => this.#ownRun,
      onWelcome: (welcome) => this.#onWelcome(welcome),
      onMessage: (message) => this.#onMessage(message),
      onState: (state) => this.#onConnectionState(state),
    });
  }

  /** Start training. The client connects and requests tasks once its engine is loaded and measured. */
  start(): void {
    if (this.#crash !== null) return this.#fail(this.#crash);
    this.view.running = true;
    this.view.paused = false;
    this.view.stuck = false;
    this.#clearProblem();
    if (!this.#isMeasureRequested) this.trainer.post({ type: 'measure' });
    this.#isMeasureRequested = true;
    this.#connect();
    this.#proceed();
  }

  /** Return the queued tasks to the gateway, finish the one in training, and then disconnect. */
  pause(): void {
    this.view.paused ||= this.view.running;
    this.#stopTraining('the client paused');
    this.#proceed();
  }

  /** Hold at most this many tasks from now on. With 0, also abandon those that the client has. */
  limitTasks(count: number): void {
    if (count === this.#maxTasks) return;
    this.#maxTasks = count;
    if (count === 0) {
      for (const task of [...this.#tasks.values()]) {
        this.#drop(task.lease);
        this.#returnTask(task, 'the client paused');
      }
      // The protocol has no message that takes back `ready`, so the client ends the connection on which it was sent.
      if (this.#isTaskRequested) this.reconnect();
    }
    if (this.#connection.state !== 'closed') this.#proceed();
  }

  /** Tell the gateway which run gets own examples. Without that, faster clients can take all tasks of a round. */
  announceOwnExamples(run: string | undefined): void {
    if (run === this.#ownRun) return;
    this.#ownRun = run;
    if (this.#connection.state === 'closed') return;
    // Only `hello` names the run. The leases outlast the connection.
    this.#connection.stop();
    this.#connection.start();
  }

  /** Announce that the page is closing, so that the gateway reassigns the tasks immediately. */
  leave(): void {
    this.#connection.send({ type: 'leave' });
  }

  /** Leave the gateway, and do not reconnect. */
  end(): void {
    this.view.running = false;
    this.view.paused = false;
    this.leave();
    this.#connection.stop();
  }

  /** Replace the connection at once. After a device has slept, its connection can be dead without any sign. */
  reconnect(): void {
    this.#connection.stop();
    this.#connect();
  }

  /** Check for timeouts. Call this a few times a second. */
  tick(): void {
    this.#connection.tick();
    if (this.#connection.state !== 'open') return;
    for (const { upload } of this.#tasks.values()) upload?.tick(this.#connection);
  }

  /** Connect once the engine is loaded and measured, as its two texts show. The greeting reports its name and speed. */
  #connect(): void {
    const { running, engine, speedReason } = this.view;
    if (running && engine !== '' && speedReason !== '') this.#connection.start();
  }

  #onConnectionState(state: ConnectionState): void {
    this.view.connection = state;
    if (state !== 'open') this.#isTaskRequested = false;
    this.onChange();
  }

  /** Continue on a new connection: forget the tasks whose leases have ended, and resume the uploads of the others. */
  #onWelcome(welcome: Welcome): void {
    // A welcome shows that nothing blocks WebSockets any more.
    if (this.view.fault?.code === 'proxy') this.#clearProblem();
    for (const lease of [...this.#tasks.keys()]) {
      if (!welcome.resumed.includes(lease)) this.#drop(lease);
    }
    for (const { upload } of this.#tasks.values()) upload?.begin(this.#connection);
    this.#proceed();
  }

  #onMessage(message: Exclude<ServerMessage, Welcome>): void {
    switch (message.type) {
      case 'assignment':
        this.#onAssignment(message);
        break;
      case 'upload.offset':
        this.#findUpload(message.upload)?.offset(message.offset, this.#connection);
        break;
      case 'upload.accepted':
        this.#lastAccepted = this.#tasks.get(message.lease) ?? this.#lastAccepted;
        if (this.#tasks.get(message.lease)?.contents?.own) this.view.ownDone += 1;
        if (this.#tasks.delete(message.lease)) this.view.done += 1;
        // An accepted update shows that the last problem is solved.
        this.#clearProblem();
        break;
      case 'upload.rejected':
        this.#onRejected(message);
        break;
      case 'task.revoked':
        this.#drop(message.lease);
        break;
      case 'error':
        this.#onError(message.code, message.message);
        break;
      case 'pong':
        // This only shows that the connection is alive.
        return;
    }
    this.#proceed();
  }

  #onRejected({ lease, code, reason }: UploadRejected): void {
    const wasActive = this.#tasks.delete(lease);
    // A late or duplicate update is not this client's fault.
    if (NO_FAULT.includes(code)) return;
    if (wasActive) this.view.rejected += 1;
    const message = `an update was rejected (${code}): ${reason}`;
    this.#report(message, { code: 'training', message });
  }

  #onError(code: string, message: string): void {
    if (FINAL_CODES.includes(code)) this.#fail(`${code}: ${message}`, { code, message });
    // An `unknown_…` error answers a message about a lease or upload that has already ended. Ignore it, because the
    // gateway reports lost tasks separately, with `task.revoked`.
    else if (!code.startsWith('unknown_')) this.#report(`${code}: ${message}`, { code, message });
  }

  #onAssignment({ lease, task }: Assignment): void {
    this.#isTaskRequested = false;
    if (this.#tasks.has(lease)) return;
    const added: ActiveTask = {
      lease,
      task,
      stage: 'queued',
      contents: null,
      predictions: [],
      progress: null,
      upload: null,
    };
    this.#tasks.set(lease, added);
    if (!this.view.running) this.#returnTask(added, 'the client paused');
    else this.trainer.post({ type: 'prepare', lease, task });
  }

  /** Copy the trainer's news into the view, or pass an event with a lease on to its task. */
  #onTrainerEvent(event: TrainerEvent): void {
    // A download that has failed does not report its end.
    if (event.type === 'failed' || event.type === 'no.guess') this.view.download = null;
    switch (event.type) {
      case 'ready':
        // The trainer has chosen an engine. This is unrelated to the message `ready`, which requests a task.
        this.view.engine = event.engine;
        this.view.engineReason = event.reason;
        break;
      case 'measured':
        this.view.speed = event.speed;
        this.view.speedReason = event.reason;
        this.#connect();
        break;
      case 'unable':
        // No engine works in this browser, or its download has stalled. The next start tries again.
        this.#isMeasureRequested = false;
        this.#fail(event.reason);
        break;
      case 'guessed':
        this.view.guesses = event;
        break;
      case 'no.guess':
        this.#report(event.reason);
        break;
      case 'own.unused':
        this.view.ownProblem = event.reason;
        break;
      case 'policy':
        this.#reconsider();
        break;
      case 'download':
        this.view.download = event.loaded < event.ref.size ? { loaded: event.loaded, size: event.ref.size } : null;
        break;
      default: {
        const task = this.#tasks.get(event.lease);
        if (task !== undefined) this.#onTaskEvent(task, event);
      }
    }
    this.#proceed();
  }

  #onTaskEvent(task: ActiveTask, event: Extract<TrainerEvent, { lease: string }>): void {
    switch (event.type) {
      case 'started':
        task.contents = event;
        this.view.shown = task;
        if (event.terms !== null) this.onTerms(event.terms);
        break;
      case 'progress':
        task.progress = event.progress;
        task.predictions = event.predictions;
        this.#sendProgress(task, event.progress);
        break;
      case 'done':
        this.#consecutiveFailures = 0;
        if (this.mayUpload) void this.#uploadIfAllowed(task, event, this.mayUpload);
        else this.#upload(task, event);
        break;
      case 'dropped':
        this.#tasks.delete(task.lease);
        break;
      case 'refused': {
        // With `refuses_run`, the gateway assigns no more tasks of this run on this connection.
        this.#hasRefused = true;
        this.#returnTask(task, event.reason, { refuses_run: true });
        const message = `The tab has refused run ${task.task.run}, because ${event.reason}.`;
        this.#report(message, { code: 'run_refused', message });
        break;
      }
      case 'failed':
        this.#consecutiveFailures += 1;
        this.#returnTask(task, event.isMasked ? MASKED_FAILURE : event.reason);
        if (this.#consecutiveFailures >= MAX_CONSECUTIVE_FAILURES) {
          this.#fail(`${MAX_CONSECUTIVE_FAILURES} tasks failed: ${event.reason}`);
        } else {
          this.#report(event.reason);
        }
        break;
    }
  }

  async #uploadIfAllowed(task: ActiveTask, done: Done, mayUpload: MayUpload): Promise<void> {
    const isAllowed = await mayUpload(task, done.sha256);
    // The lease may have ended in the meantime.
    if (!isAllowed || this.#tasks.get(task.lease) !== task) return;
    this.#upload(task, done);
    this.#proceed();
  }

  #upload(task: ActiveTask, { bytes, sha256, metrics, seals }: Done): void {
    task.stage = 'uploading';
    this.#uploadCount += 1;
    task.upload = new Upload(task.lease, this.#uploadCount, bytes, sha256, { metrics, ...(seals && { seals }) });
    task.upload.begin(this.#connection);
  }

  /**
   * Report a task's progress without revealing private examples. A masked task sends only its phase, at a limited rate.
   * A task on own examples leaves out their number, the mistakes and the loss. `share` is only for the page.
   */
  #sendProgress({ lease, contents }: ActiveTask, { share: _, ...measured }: TaskProgress): void {
    if (contents?.terms) {
      if (performance.now() - this.#maskedProgressAt < MASKED_PROGRESS_MS) return;
      this.#maskedProgressAt = performance.now();
      return this.#connection.send({ type: 'progress', lease, phase: measured.phase, images_seen: 0 });
    }
    const progress = contents?.own ? { ...measured, images_seen: 0, mismatched_images: 0, loss: null } : measured;
    this.#connection.send({ type: 'progress', lease, ...progress });
  }

  /**
   * Reconnect after the person's privacy policy has changed, because a refused run may now be acceptable. The gateway
   * assigns no more tasks of a refused run on the same connection.
   */
  #reconsider(): void {
    if (!this.#hasRefused || this.view.stuck) return;
    this.#hasRefused = false;
    this.#clearProblem();
    this.#connection.stop();
    this.#connection.start();
  }

  /** Start the next queued task and request another one, if possible. Then update the view. */
  #proceed(): void {
    const tasks = [...this.#tasks.values()];
    this.#trainNext(tasks);
    this.#requestTask(tasks);
    this.view.current = tasks.find(({ stage }) => stage === 'training') ?? null;
    this.#updateShown();
    this.view.uploads = tasks.flatMap(({ upload }) => upload ?? []);
    // The gateway counts every connection as a client that can train. Stopping reports the view, so it is last.
    if (this.view.paused && tasks.length === 0 && this.#connection.state !== 'closed') this.#connection.stop();
    this.onChange();
  }

  #trainNext(tasks: readonly ActiveTask[]): void {
    const next = tasks.find(({ stage }) => stage === 'queued');
    const isTraining = tasks.some(({ stage }) => stage === 'training');
    if (next === undefined || isTraining || !this.view.running) return;
    next.stage = 'training';
    this.trainer.post({ type: 'run', lease: next.lease, task: next.task });
  }

  #requestTask(tasks: readonly ActiveTask[]): void {
    const untrained = tasks.filter(({ stage }) => stage !== 'uploading').length;
    const hasRoom = untrained < MAX_UNTRAINED_TASKS && tasks.length < this.#maxTasks;
    if (this.view.running && hasRoom && !this.#isTaskRequested && this.#connection.state === 'open') {
      this.#isTaskRequested = true;
      this.#connection.send({ type: 'ready' });
    }
  }

  /**
   * Stop showing a task that was revoked, rejected or returned. Otherwise it would look as if this tab still trained
   * it.
   */
  #updateShown(): void {
    const { shown } = this.view;
    // Compare the objects, because a task that was dropped and assigned again is a new one.
    if (shown === null || shown === this.#lastAccepted || this.#tasks.get(shown.lease) === shown) return;
    const loaded = [...this.#tasks.values()].filter(({ contents }) => contents !== null);
    this.view.shown = loaded.at(-1) ?? this.#lastAccepted;
  }

  /**
   * Forget a task whose lease has ended. If it is in training, it stops at its next step, and then the next task
   * starts.
   */
  #drop(lease: string): void {
    const task = this.#tasks.get(lease);
    this.#tasks.delete(lease);
    if (task?.stage === 'training') this.trainer.post({ type: 'drop', lease });
  }

  /** Give a task back to the gateway. The protocol uses `task.failed` for this, whatever the reason is. */
  #returnTask({ lease }: ActiveTask, reason: string, more: Pick<TaskFailed, 'refuses_run'> = {}): void {
    this.#tasks.delete(lease);
    this.#connection.send({ type: 'task.failed', lease, reason: reason.slice(0, MAX_REASON), ...more });
  }

  #stopTraining(reason: string): void {
    this.view.running = false;
    for (const task of [...this.#tasks.values()]) {
      if (task.stage === 'queued') this.#returnTask(task, reason);
    }
  }

  #findUpload(number: number): Upload | undefined {
    const task = [...this.#tasks.values()].find(({ upload }) => upload?.number === number);
    return task?.upload ?? undefined;
  }

  /** Show a problem. Without a `fault`, it comes from the training worker. */
  #report(problem: string, fault = faultOf(problem)): void {
    this.view.problem = problem;
    this.view.fault = fault;
  }

  #clearProblem(): void {
    this.view.problem = '';
    this.view.fault = null;
  }

  #fail(problem: string, fault?: Fault): void {
    this.view.stuck = true;
    this.#report(problem, fault);
    this.#stopTraining('the client stopped');
    this.#connection.stop();
    this.onChange();
  }
}
