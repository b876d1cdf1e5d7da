/** Names what belongs to a site in the browser, and keeps its items in `localStorage` apart from all others. */
import { Unsaved } from '../../review/unsaved';

const PREFIX = 'fedbus.site';

/** Several gateways can share an origin, each under its own path. */
const prefixHere = (): string => `${PREFIX}:${encodeURIComponent(new URL('.', location.href).pathname)}:`;

/** Return the name of a site's database and lock. The keys of its items begin with it too. */
export const storageNameOf = (site: string): string => prefixHere() + encodeURIComponent(site);

/** Return the sites of this gateway that have an item. */
export function sitesWith(item: string): string[] {
  const [before, after] = [prefixHere(), `:${item}`];
  const keys = Object.keys(localStorage).filter((key) => key.startsWith(before) && key.endsWith(after));
  return keys.map((key) => decodeURIComponent(key.slice(before.length, -after.length)));
}

export class SiteItems implements Pick<Storage, 'getItem' | 'setItem' | 'removeItem'> {
  readonly #prefix: string;

  constructor(site: string) {
    this.#prefix = `${storageNameOf(site)}:`;
  }

  getItem(name: string): string | null {
    return localStorage.getItem(this.#prefix + name);
  }

  setItem(name: string, value: string): void {
    localStorage.setItem(this.#prefix + name, value);
  }

  /** Return false instead of throwing if the storage is full. */
  trySetItem(name: string, value: string): boolean {
    try {
      this.setItem(name, value);
      return true;
    } catch {
      return false;
    }
  }

  removeItem(name: string): void {
    localStorage.removeItem(this.#prefix + name);
  }

  clear(): void {
    for (const key of Object.keys(localStorage)) {
      if (key.startsWith(this.#prefix)) localStorage.removeItem(key);
    }
  }
}

/** Return the labels of these photos that the record does not have yet. */
export const unsavedLabels = (site: string, photos: Iterable<string>): Unsaved =>
  new Unsaved(new SiteItems(site), 'labels', photos);
