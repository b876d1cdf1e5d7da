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

  /** Predict the classes of a shard's examples with the model of a round. `guessesFor` then returns them. */
  guess(run: string, spec: Ref, shard: Uint8Array<ArrayBuffer>): void {
    this.trainer.post({ type: 'guess', id: this.#guesses.idFor(run, shard), spec, shard });
  }

  /** Return the predictions for a shard by the newest model of the run that has made some, or null without any. */
  guessesFor(run: string, shard: Uint8Array | null): readonly (readonly Guess[])[] | null {
    return this.#guesses.select(this.view.guesses, run, shard);
  }
}

type Guessed = Extract<TrainerEvent, { readonly type: 'guessed' }>;

/** Relates predictions to the own examples that they are for. The person may change the examples in the meantime. */
export class OwnGuesses {
  #id = 0;
  #run = '';
  #shard: Uint8Array | null = null;

  /** Return the id with which to request predictions for a shard by a model of this run. */
  idFor(run: string, shard: Uint8Array): number {
    if (run !== this.#run || shard !== this.#shard) {
      this.#id += 1;
      [this.#run, this.#shard] = [run, shard];
    }
    return this.#id;
  }

  /** Return the latest predictions if they are for this run and shard, otherwise null. */
  select(latest: Guessed | null, run: string, shard: Uint8Array | null): Guessed['guesses'] | null {
    return latest?.id === this.#id && run === this.#run && shard === this.#shard ? latest.guesses : null;
  }
}

/** Train without showing the dashboard, because drawing it would take a third of the CPU time. */
export function trainHeadless(settings: Settings): void {
  new Participation(settings, pageDemands(), () => undefined).start();
}
