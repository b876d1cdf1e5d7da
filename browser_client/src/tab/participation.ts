/**
 * Adapts `TabClient` to the gateway's own page: it follows the person's stored demands for protection, continues after
 * a reload, and reloads after an upgrade. The module is loaded only in a tab that trains.
 */
import type { Ref } from '../schemas/generated/protocol';
import type { Guess } from '../training/logits';
import { type Demands, pageDemands } from './demands';
import { OwnGuesses } from './own_guesses';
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

/** Train without showing the dashboard, because drawing it would take a third of the CPU time. */
export function trainHeadless(settings: Settings): void {
  let logged = '';
  const tab: Participation = new Participation(settings, pageDemands(), () => {
    // Only the browser's log can show that a slower engine has taken over.
    const { engine, engineReason } = tab.view;
    if (engineReason === logged) return;
    logged = engineReason;
    console.info(`${engine} (${engineReason})`);
  });
  tab.start();
}
