/**
 * Adapts `TabClient`, with which the dashboard trains, to a page that uses fedbus-client. A visit lasts from the
 * consent until the client stops, and reports its progress in the package's public terms. `Client` loads it as
 * `client-run.js`.
 */
import { sleep } from '../objects/requests';
import { type GatewayMessage, TabClient, type TabOptions } from '../tab/tab_client';
import type { ClientOptions, StateWith } from './api';
import type { Gateway, Survey } from './gateway';
import type { Agreement } from './offer';
import type { Converted, Problem } from './worker/messages';

/** A change of the client's public state. Fields that are missing here keep their previous values. */
export type VisitState = Partial<StateWith<Problem>> & Pick<StateWith<Problem>, 'phase' | 'error'>;

/** Milliseconds between two polls for the run's end. The interval doubles up to the limit while there is no task. */
const FIRST_POLL_MS = 1_000;
const MAX_POLL_MS = 60_000;
/** Milliseconds after which an engine that has not started makes the page look for missing files. */
const SLOW_START_MS = 1_000;
const SAME_NAME = 'Visitors with the same `name` replace each other. Leave out this option.';
const HINTS: Readonly<Record<string, string>> = {
  engine_unavailable: "Try `device: 'auto'` or another browser.",
  examples_unused: "The page continues with the examples of the run's users.",
  name_taken: SAME_NAME,
  proxy: "Tell the gateway's operator.",
  replaced: SAME_NAME,
  run_refused: 'Reload the page to see the terms of the run.',
};
/**
 * The rounds that have trained on the visitor's own examples, by gateway and run. The map outlives a visit, so that
 * stopping and starting again cannot put the same examples into a round twice.
 */
const usedRounds = new Map<string, readonly number[]>();

export type Settings = Pick<
  TabOptions,
  'isVisitor' | 'engine' | 'crashed' | 'wasmFolder' | 'renamed' | 'threads' | 'makeWorker' | 'skipsMeasuring'
>;

export interface VisitListeners extends Pick<TabOptions, 'mayUpload'> {
  readonly onState: (state: VisitState) => void;
  /** Called when the run has ended, if the token is for one run only. */
  readonly onOver?: () => void;
  /** Called with each message of the gateway, before the client acts on it. */
  readonly onMessage?: (message: GatewayMessage) => void;
}

/**
 * Return a client name with 64 random bits. The gateway replaces a client when another one connects with its name and
 * token. A page's token is public, so the name must be impossible to guess.
 */
export const secretName = (): string => `page-${crypto.getRandomValues(new BigUint64Array(1))[0]!.toString(36)}`;

export class Visit extends TabClient {
  readonly #gateway: string;
  readonly #onMessage: VisitListeners['onMessage'];
  #hasEnded = false;

  /** `earlierUpdates` were accepted in earlier visits. Nothing is reported after `end`. */
  constructor(
    settings: Settings,
    { name = secretName(), keepScreenOn = false }: ClientOptions,
    gateway: Gateway,
    survey: Survey,
    earlierUpdates: number,
    { onState, onOver, onMessage, mayUpload }: VisitListeners,
  ) {
    super({
      ...settings,
      gateway: gateway.url,
      token: gateway.token,
      client: name,
      keepsScreenOn: keepScreenOn,
      mayUpload,
      onChange: () => {
        if (this.#hasEnded) return;
        this.#noteOwnRound();
        onState({ ...this.#describe(), updates: earlierUpdates + this.view.done });
      },
    });
    this.#gateway = gateway.url;
    this.#onMessage = onMessage;
    if (survey.isForOneRun && onOver) void this.#awaitEndOfRun(gateway, onOver);
    void this.#missingFile(settings).then((url) => {
      if (url === undefined || this.#hasEnded) return;
      onState({ phase: 'failed', error: { code: 'files', message: `${url} is missing`, hint: undefined } });
    });
  }

  /**
   * Put the visitor's consent into effect. Runs with less privacy than its `policy` are refused.
   *
   * `own` are the examples of the person at this page. They are used only for the run and under the privacy terms that
   * `agreed` names. If either is null, only the server's examples can be trained on.
   */
  apply({ policy, own: agreed }: Agreement, own: Converted | null): void {
    this.follow(policy);
    if (!agreed || !own) return this.trainOn(null);
    const used = usedRounds.get(this.#gateway + agreed.run) ?? [];
    this.trainOn({ ...own, ...agreed, isPublic: true, usedRounds: used });
  }

  override end(): void {
    this.#hasEnded = true;
    super.end();
  }

  protected override inspect(message: GatewayMessage): GatewayMessage {
    this.#onMessage?.(message);
    return message;
  }

  /** Add the round of the task in training to `usedRounds`, if it uses the person's examples (`contents.own`). */
  #noteOwnRound(): void {
    const { contents, task } = this.view.current ?? {};
    if (!contents?.own) return;
    const key = this.#gateway + task!.run;
    const rounds = new Set(usedRounds.get(key));
    rounds.add(task!.round);
    usedRounds.set(key, [...rounds]);
  }

  /** Return the URL of a needed file that its server does not have. The workers would retry it for minutes. */
  async #missingFile({ engine, renamed = {} }: Settings): Promise<string | undefined> {
    await sleep(SLOW_START_MS);
    // onnxruntime (`ort…`) comes in two builds, for the GPU and for the CPU, and only the files of one are checked.
    for (const [name, url] of Object.entries(renamed)) {
      // `speedReason` is the display text of the engine's speed. It is empty until the engine has loaded its files.
      const hasEngineStarted = this.view.speedReason !== '';
      if (this.#hasEnded || hasEngineStarted) break;
      // The GPU build is recognised by these words in its file names.
      const isForGpu = /webgpu|asyncify/.test(name);
      const isOfOtherEngine = name.startsWith('ort') && isForGpu !== (engine === 'ort-webgpu');
      if (isOfOtherEngine) continue;
      const response = await fetch(url, { method: 'HEAD' }).catch(() => null);
      // Many servers answer with their start page if a file is missing.
      const isStartPage = response?.ok && response.headers.get('content-type')?.includes('html');
      if (response?.status === 404 || isStartPage) return url;
    }
    return undefined;
  }

  /** Poll the list of runs, because a gateway does not tell its clients that a run is over. */
  async #awaitEndOfRun(gateway: Gateway, onOver: () => void): Promise<void> {
    let delay = FIRST_POLL_MS;
    while (!this.#hasEnded) {
      const before = this.view.done;
      await sleep(delay);
      const isBusy = this.view.done > before || this.state === 'training';
      delay = isBusy ? FIRST_POLL_MS : Math.min(MAX_POLL_MS, 2 * delay);
      if (isBusy || this.#hasEnded) continue;
      const runs = await gateway.runs(/* isForOneRun */ true).catch(() => null);
      if (runs?.isOver && !this.#hasEnded) onOver();
    }
  }

  /** Return the public state. Between two tasks, it describes the last one as complete. */
  #describe(): VisitState {
    const { view, state } = this;
    const { task = null, progress = null, contents } = view.current ?? view.shown ?? {};
    const share = view.current === null ? 1 : (progress?.share ?? 0);
    return {
      ...(task && { run: task.run, round: task.round, share, own: contents?.own === true }),
      ...(typeof progress?.loss === 'number' && { loss: progress.loss }),
      phase: phaseOf(state),
      engine: view.engine,
      error: this.#problem(),
    };
  }

  /** Return the view's problem with its hint, or null if there is none. */
  #problem(): Problem | null {
    const { fault, ownProblem } = this.view;
    const unused = { code: 'examples_unused', message: `your examples are not used, because ${ownProblem}` };
    const shown = fault ?? (ownProblem === '' ? null : unused);
    return shown && { ...shown, hint: HINTS[shown.code] };
  }
}

function phaseOf(state: TabClient['state']): VisitState['phase'] {
  if (state === 'error') return 'failed';
  if (state === 'idle') return 'paused';
  return state;
}
