/**
 * Adapts the training client `TabClient` to the dashboard. It refuses runs with less privacy than the person's stored
 * `Demands`, continues after a reload, and reloads after an upgrade. The module is loaded only in a tab that trains.
 */
import type { Ref } from '../schemas/generated/protocol';
import { crashedEngines } from '../training/crashes';
import type { Guess } from '../training/logits';
import { startPageWorker } from '../training/page_worker';
import { type Demands, pageDemands } from './demands';
import { OwnGuesses } from './own_guesses';
import { PageVersion } from './page_version';
import { rememberTraining, type Settings } from './settings';
import { type GatewayMessage, TabClient } from './tab_client';

export class Participation extends TabClient {
  readonly #page = new PageVersion();
  readonly #guesses = new OwnGuesses();
  #wasStuck = false;

  constructor(
    settings: Settings,
    /** The engines with which a page has crashed in this tab. */
    readonly crashed: readonly string[],
    demands: Demands,
    onChange: () => void,
  ) {
    super({
      ...settings,
      crashed,
      wasmFolder: new URL('./', document.baseURI).href,
      keepsScreenOn: true,
      makeWorker: startPageWorker,
      onChange: () => {
        this.#reloadIfStuck();
        this.#guesses.receive(this.view.guesses);
        // Scripts that control the browser read this attribute, also while the tab is hidden and draws nothing.
        document.body.dataset.state = this.state;
        onChange();
      },
      // Store the helpers' public keys, so that a changed key is noticed in a later run.
      onTerms: (terms) => demands.remember(terms),
    });
    this.follow(demands.policy);
    demands.subscribe(() => this.follow(demands.policy));
  }

  /** Reload the page if the gateway rejects its protocol version, because the gateway serves a matching page. */
  protected override inspect(message: GatewayMessage): GatewayMessage {
    if (message.type !== 'error' || message.code !== 'version') return message;
    // If the page cannot reload by itself, `reload` returns advice for the person.
    return { ...message, message: `${message.message}. ${this.#page.reload()}` };
  }

  /**
   * Look for a new version of the page when an error has just stopped the client (`stuck`). An upgrade may have
   * replaced a file that the trainer needs.
   */
  #reloadIfStuck(): void {
    const { stuck } = this.view;
    if (stuck && !this.#wasStuck) void this.#page.reloadIfReplaced();
    this.#wasStuck = stuck;
  }

  /** Start training, and store that, so that the tab continues by itself after a reload. */
  override start(): void {
    rememberTraining(true);
    super.start();
  }

  override pause(): void {
    rememberTraining(false);
    super.pause();
  }

  /**
   * Ask the worker to predict the examples that `shard` encodes. It uses `model`, or else the base model of the round
   * that `spec` describes. `guessesFor` returns the predictions once they have arrived.
   */
  guess(run: string, spec: Ref, shard: Uint8Array<ArrayBuffer>, model?: Ref): void {
    const id = this.#guesses.idFor(run, shard);
    this.trainer.post({ type: 'guess', id, series: this.#guesses.seriesOf(shard), spec, model, shard });
  }

  /** Return the predictions for a shard by the newest model of the run that has made some, or null without any. */
  guessesFor(run: string, shard: Uint8Array | null): readonly (readonly Guess[])[] | null {
    return this.#guesses.select(run, shard);
  }
}

/** Train without showing the dashboard, because drawing it would take a third of the CPU time. */
export async function trainHeadless(settings: Settings): Promise<void> {
  let logged = '';
  const tab: Participation = new Participation(settings, await crashedEngines(), pageDemands(), () => {
    // Only the browser's log can show that a slower engine has taken over.
    const { engine, engineReason } = tab.view;
    if (engineReason === logged) return;
    logged = engineReason;
    console.info(`${engine} (${engineReason})`);
  });
  tab.start();
}
