/**
 * Assembles a browser client from its parts: the trainer in a worker, the connection, the state machine between them,
 * and a timer.
 */
import { socketUrl } from '../gateway/address';
import { Client, type ClientView, type MayUpload, type OpenConnection } from '../gateway/client';
import { Connection, type ConnectionOptions } from '../gateway/connection';
import type { Policy, Terms } from '../privacy/policy';
import type { Ref } from '../schemas/generated/protocol';
import type { OwnExamples } from '../training/own_examples';
import { RestartingWorker, type WorkerLike } from '../training/restarting_worker';
import type { EngineSettings } from '../training/trainer';
import { TunedTrainer } from '../training/tuned_trainer';
import { WorkerTrainer } from '../training/worker_trainer';
import { ScreenLock } from './screen_lock';
import type { Settings } from './settings';

export type GatewayMessage = Parameters<ConnectionOptions['onMessage']>[0];
export type TabState = 'idle' | 'connecting' | 'waiting' | 'training' | 'paused' | 'error';

export interface TabOptions
  extends
    Pick<Settings, 'gateway' | 'token' | 'client' | 'threads'>,
    Omit<EngineSettings, 'threads'>,
    Pick<ConnectionOptions, 'isVisitor'> {
  readonly keepsScreenOn: boolean;
  /**
   * Start a worker that runs training/serve.ts. Under the name `ticker`, it only posts a message four times a second.
   * It replaces the page's own timers, which browsers slow down in a hidden tab.
   */
  readonly makeWorker: (name: 'trainer' | 'ticker') => WorkerLike;
  readonly onChange: () => void;
  /** Called when a task of a protected run begins, with its verified terms. */
  readonly onTerms?: (terms: Terms) => void;
  readonly mayUpload?: MayUpload | undefined;
}

/**
 * Milliseconds (10 minutes) for which the screen stays on without a task, because rounds have pauses between them. The
 * limit saves the battery of a tab that waits days for the next run.
 */
const SCREEN_ON_MS = 600_000;

export class TabClient {
  readonly screen: ScreenLock;
  protected readonly trainer: TunedTrainer;
  readonly #client: Client;
  readonly #ticker: RestartingWorker;
  readonly #keepsScreenOn: boolean;
  readonly #isVisitor: boolean;
  /** When the tab was started or last had a task, by `performance.now()`. */
  #lastBusy = 0;

  /** Start the workers. The client connects only after `start`. */
  constructor({ keepsScreenOn, makeWorker, onChange, onTerms, mayUpload, ...settings }: TabOptions) {
    const { gateway, threads } = settings;
    this.#keepsScreenOn = keepsScreenOn;
    this.trainer = new TunedTrainer(() => new WorkerTrainer(() => makeWorker('trainer')), threads);
    const connect: OpenConnection = (handlers) =>
      new Connection({
        ...settings,
        url: socketUrl(gateway),
        ...handlers,
        onMessage: (message) => handlers.onMessage(this.inspect(message)),
      });
    this.#client = new Client(this.trainer, connect, onChange, onTerms, mayUpload);
    this.#isVisitor = settings.isVisitor ?? false;
    // A visitor takes no task until it has examples, or asks for a place.
    if (this.#isVisitor) this.#client.limitTasks(0);
    this.screen = new ScreenLock(onChange);
    this.#ticker = new RestartingWorker(
      () => makeWorker('ticker'),
      () => this.#tick(),
      (reason) => this.trainer.onCrash(`timer worker: ${reason}`),
    );
    addEventListener('pagehide', this.#leave);
    const objectsFolder = new URL('objects/', gateway).href;
    this.trainer.post({ type: 'settings', settings: { ...settings, objectsFolder, threads: threads[0]! } });
  }

  get view(): ClientView {
    return this.#client.view;
  }

  get state(): TabState {
    return stateOf(this.view);
  }

  start(): void {
    this.#lastBusy = performance.now();
    this.#client.start();
    // Do not wait for the next tick, because the person may have just tapped.
    this.#steerScreen();
  }

  /** Open a model ahead of its first task, without connecting. */
  openModel(artifacts: Ref): void {
    this.trainer.post({ type: 'open', artifacts });
  }

  /** Connect as a visitor and ask for one task. The caller supplies the examples with `trainOn` once it is assigned. */
  askForPlace(): void {
    this.#client.limitTasks(1);
    this.start();
  }

  /** Finish the task in training, and take no more. */
  pause(): void {
    this.#client.pause();
  }

  /** Replace the connection at once, if the tab trains. */
  reconnect(): void {
    this.#client.reconnect();
  }

  /** Leave the gateway, but keep the trainer and its model. */
  disconnect(): void {
    this.#client.end();
  }

  /** Leave the gateway, end the workers and release the screen. The object must not be used afterwards. */
  end(): void {
    removeEventListener('pagehide', this.#leave);
    this.trainer.end();
    this.#ticker.end();
    this.screen.end();
    this.#client.end();
  }

  /** From now on, refuse the runs that protect updates less than this policy demands. */
  follow(policy: Policy): void {
    this.trainer.post({ type: 'policy', policy });
  }

  /** Train on the person's own examples once a round. Null ends this, and a visitor then returns its place. */
  trainOn(own: OwnExamples | null): void {
    // Clear the reason why the previous examples were not used.
    this.view.ownProblem = '';
    this.view.ownDone = 0;
    this.trainer.post({ type: 'own', examples: own });
    if (this.#isVisitor) return this.#client.limitTasks(own === null ? 0 : 1);
    // The gateway of a masked run is not told who has own examples.
    this.#client.announceOwnExamples(own?.run && own.terms === null ? own.run : undefined);
  }

  /**
   * Let a subclass observe or replace each message from the gateway. It is called before the state machine handles the
   * message, and returns the one to handle.
   */
  protected inspect(message: GatewayMessage): GatewayMessage {
    return message;
  }

  readonly #leave = (): void => this.#client.leave();

  #tick(): void {
    this.#client.tick();
    this.#steerScreen();
  }

  /** Keep the screen on during a task, and for `SCREEN_ON_MS` after it. */
  #steerScreen(): void {
    const { current, running, stuck } = this.view;
    if (current !== null) this.#lastBusy = performance.now();
    const isWaiting = running && performance.now() - this.#lastBusy < SCREEN_ON_MS;
    const isActive = current !== null || isWaiting;
    this.screen.keepOn(this.#keepsScreenOn && !stuck && isActive);
  }
}

/** Sum up the client's state. `running` means that it takes new tasks, so a paused client still finishes its last. */
export function stateOf(view: ClientView): TabState {
  if (view.stuck) return 'error';
  if (view.current !== null) return 'training';
  if (!view.running) return view.paused ? 'paused' : 'idle';
  return view.connection === 'open' ? 'waiting' : 'connecting';
}
