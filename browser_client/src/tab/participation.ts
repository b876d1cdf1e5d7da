/** The dashboard's tab as a client. The module is loaded only in a tab that trains. */
import type { Ref } from '../schemas/generated/protocol';
import type { Guess } from '../training/own_examples';
import type { TrainerEvent } from '../training/trainer';
import { type Demands, pageDemands } from './demands';
import { PageVersion } from './page_version';
import { rememberTraining, type Settings } from './settings';
import { type GatewayMessage, TabClient } from './tab_client';

export class Participation extends TabClient {
  readonly #page = new PageVersion();
  readonly #guesses = new OwnGuesses();
  #wasStuck = false;

  constructor(settings: Settings, demands: Demands, onChange: () => void) {
    super({
      ...settings,
      wasmFolder: new URL('./', document.baseURI).href,
      keepsScreenOn: true,
      makeWorker: (name) => new Worker(new URL('../training/worker.ts', import.meta.url), { type: 'module', name }),
      onChange: () => {
        this.#reloadIfStuck();
        this.#guesses.receive(this.view.guesses);
        // Scripts that control the browser read this attribute, also while the tab is hidden and draws nothing.
        document.body.dataset.state = this.state;
        onChange();
      },
      onTerms: (terms) => demands.remember(terms),
    });
    this.follow(demands.policy);
    demands.subscribe(() => this.follow(demands.policy));
  }

  /** Reload the page if the gateway rejects its protocol version. The new page has the gateway's version. */
  protected override inspect(message: GatewayMessage): GatewayMessage {
    if (message.type !== 'error' || message.code !== 'version') return message;
    return { ...message, message: `${message.message}. ${this.#page.reload()}` };
  }

  /**
   * Look for a new version of the page when the client has stopped: an upgrade may have replaced a file that the
   * trainer needs.
   */
  #reloadIfStuck(): void {
    const { stuck } = this.view;
    if (stuck && !this.#wasStuck) void this.#page.reloadIfReplaced();
    this.#wasStuck = stuck;
  }

  override start(): void {
    rememberTraining(true);
    super.start();
  }

  override pause(): void {
    rememberTraining(false);
    super.pause();
  }

  /** Predict the classes of a shard's examples with `model`, or the round's base model. `guessesFor` returns them. */
  guess(run: string, spec: Ref, shard: Uint8Array<ArrayBuffer>, model?: Ref): void {
    this.trainer.post({ type: 'guess', id: this.#guesses.idFor(run, shard), spec, model, shard });
  }

  /** Return the predictions for a shard by the newest model of the run that has made some, or null without any. */
  guessesFor(run: string, shard: Uint8Array | null): readonly (readonly Guess[])[] | null {
    return this.#guesses.select(run, shard);
  }
}

type Guessed = Extract<TrainerEvent, { readonly type: 'guessed' }>;
type GuessRequest = { readonly run: string; guesses: Guessed['guesses'] | null };

/** Relates predictions to the own examples that they are for. The person may change the examples in the meantime. */
export class OwnGuesses {
  #lastId = 0;
  /** The request for each shard. It is forgotten with the shard. */
  readonly #requests = new WeakMap<Uint8Array, GuessRequest>();
  /** The requests that wait for an answer, by their id. */
  readonly #waiting = new Map<number, GuessRequest>();

  /** Return the id with which to request predictions for a shard by a model of this run. */
  idFor(run: string, shard: Uint8Array): number {
    const known = this.#requests.get(shard);
    const request = known?.run === run ? known : { run, guesses: null };
    this.#requests.set(shard, request);
    this.#waiting.set(++this.#lastId, request);
    return this.#lastId;
  }

  /** Keep the trainer's latest answer. */
  receive(answer: Guessed | null): void {
    const request = answer && this.#waiting.get(answer.id);
    if (!request) return;
    request.guesses = answer.guesses;
    this.#waiting.delete(answer.id);
  }

  /** Return the latest predictions for this run and shard, or null without any. */
  select(run: string, shard: Uint8Array | null): Guessed['guesses'] | null {
    const request = shard && this.#requests.get(shard);
    return request?.run === run ? request.guesses : null;
  }
}

/** Train without showing the dashboard, because drawing it would take a third of the CPU time. */
export function trainHeadless(settings: Settings): void {
  let logged = '';
  const tab: Participation = new Participation(settings, pageDemands(), () => {
    // Only the browser's log can show that a slower engine has taken over.
    const { engine, engineReason } = tab.view;
    if (engineReason !== logged) console.info(`${engine} (${(logged = engineReason)})`);
  });
  tab.start();
}
