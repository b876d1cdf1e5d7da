/** A page that trains for a gateway, from the visitor's consent to the end. The package loads it only after consent. */
import { sleep } from '../objects/requests';
import { randomName } from '../tab/settings';
import { TabClient, type TabOptions } from '../tab/tab_client';
import type { ClientOptions, StateWith } from './api';
import type { Gateway, Survey } from './offer';
import type { Problem } from './worker/messages';

/** The fields of a client's state that have a value now. The others keep theirs. */
export type VisitState = Partial<StateWith<Problem>> & Pick<StateWith<Problem>, 'phase' | 'error'>;

/** Milliseconds between two questions whether the run is over. They double up to the limit while there is no task. */
const FIRST_POLL_MS = 1_000;
const MAX_POLL_MS = 60_000;
const HINTS: Readonly<Record<string, string>> = {
  engine_unavailable: "Try `device: 'auto'` or another browser.",
  name_taken: 'Leave out the option `name`.',
  replaced: 'Leave out the option `name`.',
  run_refused: 'Reload the page to see the terms of the run.',
};

export class Visit extends TabClient {
  #hasEnded = false;

  /** `updates` is the number of accepted updates in earlier visits. Nothing is reported after `end`. */
  constructor(
    settings: Pick<TabOptions, 'engine' | 'wasmFolder' | 'threads' | 'makeWorker'>,
    { name = randomName('page', Math.random), keepScreenOn = false }: ClientOptions,
    gateway: Gateway,
    survey: Survey,
    updates: number,
    { onState, onOver }: { onState: (state: VisitState) => void; onOver: () => void },
  ) {
    super({
      ...settings,
      gateway: gateway.url,
      token: gateway.token,
      client: name,
      helloFields: survey.info.hello,
      keepsScreenOn: keepScreenOn,
      onChange: () => this.#hasEnded || onState({ ...this.#describe(), updates: updates + this.view.done }),
    });
    if (survey.isForOneRun) void this.#awaitEndOfRun(gateway, onOver);
  }

  override end(): void {
    this.#hasEnded = true;
    super.end();
  }

  /** Ask again and again, because a gateway does not tell its clients that a run is over. */
  async #awaitEndOfRun(gateway: Gateway, onOver: () => void): Promise<void> {
    for (let delay = FIRST_POLL_MS; !this.#hasEnded;) {
      const before = this.view.done;
      await sleep(delay);
      const isBusy = this.view.done > before || this.state === 'training';
      delay = isBusy ? FIRST_POLL_MS : Math.min(MAX_POLL_MS, 2 * delay);
      if (isBusy || this.#hasEnded) continue;
      const runs = await gateway.runs(true).catch(() => null);
      if (runs?.isOver && !this.#hasEnded) onOver();
    }
  }

  #describe(): VisitState {
    const { view, state } = this;
    const { task = null, progress = null } = view.current ?? view.shown ?? {};
    const share = view.current === null ? 1 : (progress?.share ?? 0);
    return {
      ...(task && { run: task.run, round: task.round, share }),
      ...(typeof progress?.loss === 'number' && { loss: progress.loss }),
      phase: state === 'error' ? 'failed' : state === 'idle' ? 'paused' : state,
      engine: view.engine,
      error: this.#problem(),
    };
  }

  #problem(): Problem | null {
    const { problem, ownProblem } = this.view;
    if (problem === '' && ownProblem === '') return null;
    const [, given, message] = /^(?:([a-z_]+): )?(.*)$/s.exec(
      problem || `run_refused: your examples are not used, because ${ownProblem}`,
    )!;
    const code =
      given ??
      (problem.endsWith('it did not load')
        ? 'files'
        : problem.includes('has refused run')
          ? 'run_refused'
          : 'training');
    return { code, message: message!, hint: HINTS[code] };
  }
}
