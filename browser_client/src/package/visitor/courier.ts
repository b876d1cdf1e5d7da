/**
 * Computes updates from a visitor's answers, and delivers them to the gateway one at a time.
 *
 * `Visitor` tells the courier when to ask for a place. The courier then goes from `resting` or `warm` through `asking`,
 * `computing` and `uploading` back to `resting`. It owns a `Visit`, the training client. That has the connection to the
 * gateway, and a worker with the engine.
 */
import type { ActiveTask } from '../../gateway/client';
import type { Ref } from '../../schemas/generated/protocol';
import type { GatewayMessage } from '../../tab/tab_client';
import type { OwnExamples } from '../../training/own_examples';
import type { Visit, VisitListeners, VisitState } from '../visit';
import type { Ledger } from './ledger';
import type { Batch, Update } from './ledger_edits';

/**
 * Milliseconds within which the gateway assigns a place if one is free. Until then, the page says that the examples are
 * being sent. After a longer wait, it says that they are queued.
 */
const USUAL_WAIT_MS = 1_500;

/** The name under which a courier connects, and what the visitor has agreed to. */
export type Identity = Pick<Ledger, 'name' | 'agreement'>;

/** The examples of one update: as the ledger had them, and as the worker takes them. */
export interface Load extends Batch {
  /** The same examples as tensors and labels, with the run and the privacy terms for which they may be used. */
  readonly own: OwnExamples;
}

/** The visitor for whom a courier works. */
export interface Sender {
  /** Create the training client. */
  open(identity: Identity, listeners: VisitListeners): Visit;
  /** Return the examples for a place of this round. Null gives the place back. */
  load(round: number): Load | null;
  /** Note in the ledger that an update is about to be uploaded. Resolve with false to forbid the upload. */
  record(update: Update, load: Load, predictions: readonly number[]): Promise<boolean>;
  /** Called when a place is over, with its update if the gateway has accepted one. */
  onReturn(accepted: Update | null): void;
  /** Receives the progress and the errors that the page should show. */
  onState(state: Partial<VisitState>): void;
}

type State =
  /** The courier has neither a place nor a request for one. */
  | { readonly name: 'resting' }
  /** It has opened the model while the visitor reads the consent. It will connect as `client`, but has not yet. */
  | { readonly name: 'warm'; readonly client: string }
  /** It has requested a place at the time `since`, and waits for the gateway to assign one. */
  | { readonly name: 'asking'; readonly since: number }
  /** It has a place, and the worker computes the update from `load`. */
  | { readonly name: 'computing'; readonly load: Load }
  /** The update is noted in the ledger, and the gateway has not yet accepted or rejected it. */
  | { readonly name: 'uploading'; readonly load: Load; readonly update: Update };

export class Courier {
  #state: State = { name: 'resting' };
  #visit: Visit | null = null;
  #closing: ReturnType<typeof setTimeout> | undefined;
  /** The number of accepted updates. */
  updates = 0;

  constructor(private readonly sender: Sender) {}

  /** The examples of the place that the courier has, if any. */
  get load(): Load | null {
    return 'load' in this.#state ? this.#state.load : null;
  }

  get isWarm(): boolean {
    return this.#state.name === 'warm';
  }

  /** Whether an update is being made or sent, or is about to be. */
  get isSending(): boolean {
    if (this.#state.name !== 'asking') return this.load !== null;
    return this.isConnecting || performance.now() - this.#state.since < USUAL_WAIT_MS;
  }

  get isConnecting(): boolean {
    return this.#visit?.state === 'connecting';
  }

  /** Whether the connection is down, and waits for its next attempt to reconnect. */
  get hasLostConnection(): boolean {
    return this.#visit?.view.connection === 'waiting';
  }

  /** Open the model ahead of the first request, unless it is open. Close it after `lingerMs` without a request. */
  warmUp(identity: Identity, artifacts: Ref, lingerMs: number): void {
    if (this.#visit !== null) return;
    this.#open(identity).openModel(artifacts);
    this.#state = { name: 'warm', client: identity.name };
    this.rest(lingerMs);
  }

  /** Ask for one place. */
  ask(identity: Identity): void {
    const state = this.#state;
    if (state.name !== 'resting' && state.name !== 'warm') return;
    // Another tab may have stored a different client name in the ledger since the warm-up. That needs a new `Visit`.
    if (state.name === 'warm' && state.client !== identity.name) this.close();
    this.#stayOpen();
    const visit = this.#open(identity);
    this.#state = { name: 'asking', since: performance.now() };
    visit.askForPlace();
    // After an outage, the next attempt could be half a minute away.
    if (this.hasLostConnection) visit.reconnect();
  }

  /**
   * Stop asking for a place. An idle `Visit` stays open for `lingerMs`, because opening the model again for another
   * example is slow. Repeated calls do not extend that time. The caller passes Infinity while examples wait for a later
   * round.
   */
  rest(lingerMs: number): void {
    // The only way to withdraw a request for a place is to close its connection.
    if (this.#state.name === 'asking' || lingerMs === 0) this.close();
    else if (lingerMs === Infinity) this.#stayOpen();
    else if (this.#visit !== null) this.#closing ??= setTimeout(() => this.close(), lingerMs);
  }

  /** Give back any place, and end the engine and the connection. */
  close(): void {
    this.#stayOpen();
    this.#visit?.end();
    this.#visit = null;
    this.#state = { name: 'resting' };
  }

  #open(identity: Identity): Visit {
    this.#visit ??= this.sender.open(identity, {
      onMessage: (message) => this.#onMessage(message),
      mayUpload: (task, sha256) => this.#mayUpload(task, sha256),
      onState: (state) => this.#onState(state),
    });
    return this.#visit;
  }

  /** Cancel the timer that `rest` has set. */
  #stayOpen(): void {
    clearTimeout(this.#closing);
    this.#closing = undefined;
  }

  /**
   * Choose the examples when the gateway assigns a place, so that those added during the wait are included. The `Visit`
   * calls this before it handles each message.
   */
  #onMessage(message: GatewayMessage): void {
    if (message.type !== 'assignment' || this.#state.name !== 'asking') return;
    const load = this.sender.load(message.task.round);
    if (load === null) return this.#giveUp();
    this.#visit!.trainOn(load.own);
    this.#state = { name: 'computing', load };
  }

  /** Record a computed update, and return whether it may be sent. The `Visit` calls this before each upload. */
  async #mayUpload({ task, predictions }: ActiveTask, sha256: string): Promise<boolean> {
    const computing = this.#state;
    if (computing.name !== 'computing') return false;
    const { load } = computing;
    // A place's name is in the task's field `user`.
    const update = { round: task.round, place: task.user, sha256 };
    const isRecorded = await this.sender.record(update, load, predictions);
    // The courier may have been closed while the ledger was written.
    if (this.#state !== computing) return false;
    if (isRecorded) this.#state = { name: 'uploading', load, update };
    else this.#giveUp();
    return isRecorded;
  }

  /** Return the place without an update, by closing the connection. */
  #giveUp(): void {
    this.close();
    this.sender.onReturn(null);
  }

  /**
   * Follow each change of the `Visit`: detect that the place is over, and pass progress and errors on to the sender.
   */
  #onState({ phase, error, ...progress }: VisitState): void {
    if (this.isWarm) {
      // The visitor has not asked for anything yet. A failure recurs when they do.
      if (phase === 'failed') this.close();
      return;
    }
    // Another tab of this browser has connected under the same name. Show no error: the ledger decides which continues.
    if (error?.code === 'replaced') return this.close();
    if (phase === 'failed') return this.sender.onState({ phase, error });
    const { current: taskInTraining, uploads, running: takesTasks } = this.#visit!.view;
    // Pause the `Visit` once it has a task, so that it finishes this one and disconnects. Pausing calls this method
    // again.
    if (taskInTraining !== null && takesTasks) return this.#visit!.pause();
    // The `Visit` reports the total of accepted updates, so an increase means that this place's update was accepted.
    const isAccepted = progress.updates! > this.updates;
    this.updates = progress.updates!;
    const hasTask = taskInTraining !== null || uploads.length > 0;
    if (this.load !== null && !hasTask) this.#finishPlace(isAccepted);
    // Pass on a null error only after an accepted update, so that a problem stays on display until then.
    if (error || isAccepted) this.sender.onState({ ...progress, error });
    else this.sender.onState(progress);
  }

  #finishPlace(isAccepted: boolean): void {
    const update = this.#state.name === 'uploading' ? this.#state.update : null;
    this.#state = { name: 'resting' };
    this.sender.onReturn(isAccepted ? update : null);
  }
}
