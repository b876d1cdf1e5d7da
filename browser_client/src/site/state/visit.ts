/** Opens the site of this tab's link, and says why if that is not possible or has ended. */
import { asSentence } from '../../dashboard/format';
import { messageOf } from '../../training/engine';
import { Refusal } from '../coordinator/state';
import { StorageError } from '../storage/errors';
import { type Login, login, NoLinkError } from '../storage/login';
import { deleteAll, openSite } from '../storage/open_site';
import { obstacleOfBrowser } from './browser';
import { Site } from './site';

export type Stage =
  | { readonly kind: 'opening' | 'offline' | 'other tab' | 'deleting' | 'deleted' }
  | { readonly kind: 'open'; readonly site: Site }
  | { readonly kind: 'stopped'; readonly title: string; readonly message: string; readonly mayReload: boolean };

export class Visit {
  stage: Stage = { kind: 'opening' };
  login: Login | null = null;

  constructor(private readonly onChange: () => void) {}

  /** With `takeOver`, another tab that has the site open loses it. */
  async open({ takeOver = false } = {}): Promise<void> {
    this.#enter({ kind: 'opening' });
    try {
      this.login = await login(() => this.#enter({ kind: 'offline' }));
      const obstacle = obstacleOfBrowser();
      if (obstacle !== null) return this.#stop('This browser cannot take part', obstacle, { mayReload: false });
      const opened = await openSite(this.login.site, { takeOver });
      if (opened === null) return this.#enter({ kind: 'other tab' });
      const site = new Site(this.login, opened, this.onChange);
      this.#enter({ kind: 'open', site });
      await this.#leaveWhenOver(site);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Delete all that the browser holds of the site. */
  async delete(): Promise<void> {
    const { stage, login } = this;
    if (login === null) return;
    const site = stage.kind === 'open' ? stage.site : null;
    this.#enter({ kind: 'deleting' });
    try {
      await site?.close();
      await deleteAll(login.site, site?.record ?? null);
      this.#enter({ kind: 'deleted' });
    } catch (error) {
      this.#stop('Not everything was deleted', messageOf(error));
    }
  }

  async #leaveWhenOver(site: Site): Promise<void> {
    const reason = await site.ended;
    // A deletion ends the site too.
    if (this.stage.kind !== 'open') return;
    this.#fail(reason);
    await site.close();
  }

  #fail(error: unknown): void {
    const message = messageOf(error);
    if (error instanceof StorageError && error.code === 'taken') this.#enter({ kind: 'other tab' });
    else if (error instanceof StorageError) this.#stop('This page cannot keep your work', message);
    else if (error instanceof NoLinkError) this.#stop('Open your link', message, { mayReload: false });
    else if (error instanceof Refusal) this.#stop('This link does not work', message, { mayReload: error.mayReload });
    else this.#stop('This page has stopped', message);
  }

  #stop(title: string, message: string, { mayReload = true } = {}): void {
    this.#enter({ kind: 'stopped', title, message: asSentence(message), mayReload });
  }

  #enter(stage: Stage): void {
    this.stage = stage;
    this.onChange();
  }
}
