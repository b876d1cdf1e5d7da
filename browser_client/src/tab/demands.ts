/**
 * Stores what the person at this device demands of runs, for all tabs of the dashboard. privacy/policy.ts applies it.
 *
 * A helper's known key was seen in an earlier run, and must not change unless the person agrees.
 */
import { type Keys, NO_DEMANDS, outsideHelpers, type Policy, type Terms } from '../privacy/policy';

const REQUIREMENT_KEY = 'fedbus.protected';
/** The next two items of the storage hold helpers as `NAME:KEY,…`, like the parameter `helpers` of a link. */
const PINS_KEY = 'fedbus.pins';
const KNOWN_HELPERS_KEY = 'fedbus.helpers';

export class Demands {
  readonly #listeners = new Set<() => void>();

  constructor(
    private readonly storage: Pick<Storage, 'getItem' | 'setItem'>,
    private readonly isSecure: boolean,
  ) {}

  get policy(): Policy {
    const requiresProtection = this.storage.getItem(REQUIREMENT_KEY) === '1';
    return {
      ...NO_DEMANDS,
      requiresProtection,
      pins: this.#keys(PINS_KEY),
      known: this.#keys(KNOWN_HELPERS_KEY),
      isSecure: this.isSecure,
    };
  }

  /** Call `listener` after each change. */
  subscribe(listener: () => void): void {
    this.#listeners.add(listener);
  }

  /** Notify the listeners. Call this when another tab has changed the storage. */
  changed(): void {
    for (const listener of this.#listeners) listener();
  }

  /**
   * Add the demands of a URL fragment: `protected=1` and `helpers=NAME:KEY,…`. The demands protect the person from the
   * server's operator, who may have written the link. So a link removes no demand, and replaces no known key.
   */
  readLink(hash: string): void {
    // Drop the `#` and a route such as `/train` before the parameters.
    const parameters = new URLSearchParams(hash.replace(/^#(\/[^?]*)?/, ''));
    if (parameters.get('protected') === '1') this.requireProtection(true);
    const pins = parseKeys(parameters.getAll('helpers').join(','));
    // If the link pins another key for a name, the old key becomes a known one. A run with the new key then conflicts
    // with it, so the person is asked first.
    const replaced = [...this.#keys(PINS_KEY)].filter(([name, key]) => pins.has(name) && pins.get(name) !== key);
    this.#store(KNOWN_HELPERS_KEY, [...replaced, ...this.#keys(KNOWN_HELPERS_KEY)]);
    this.#store(PINS_KEY, [...this.#keys(PINS_KEY), ...pins]);
  }

  requireProtection(isRequired: boolean): void {
    this.#set(REQUIREMENT_KEY, isRequired ? '1' : '');
  }

  removePins(): void {
    this.#store(PINS_KEY, []);
  }

  /** Remember the keys of a run's helpers, except the operator's own helper. A name that is known keeps its key. */
  remember(terms: Terms): void {
    this.#store(KNOWN_HELPERS_KEY, [
      ...outsideHelpers(terms).map(({ name, key }) => [name, key] as const),
      ...this.#keys(KNOWN_HELPERS_KEY),
    ]);
  }

  /** Replace the known key of a helper. */
  trust(name: string, key: string): void {
    this.#store(KNOWN_HELPERS_KEY, [...this.#keys(KNOWN_HELPERS_KEY), [name, key]]);
  }

  #keys(item: string): Keys {
    return parseKeys(this.storage.getItem(item) ?? '');
  }

  /** Store pairs of name and key. If a name occurs twice, the later pair wins, so callers put what must stay last. */
  #store(item: string, keys: readonly (readonly [string, string])[]): void {
    const entries = [...new Map(keys)].map(([name, key]) => `${name}:${key}`);
    this.#set(item, entries.sort().join(','));
  }

  #set(item: string, value: string): void {
    if ((this.storage.getItem(item) ?? '') === value) return;
    this.storage.setItem(item, value);
    this.changed();
  }
}

/** Parse `NAME:KEY,…`. A damaged pin is kept. It then matches no helper, so the tab refuses instead of trusting more. */
function parseKeys(text: string): Keys {
  const keys = new Map<string, string>();
  for (const entry of text.split(',')) {
    if (entry === '') continue;
    const [name, key = ''] = entry.trim().split(':');
    keys.set(name!, key);
  }
  return keys;
}

/** Return the demands of this page, which follow its address and the changes in other tabs. */
export function pageDemands(): Demands {
  const demands = new Demands(localStorage, isSecureContext);
  demands.readLink(location.hash);
  addEventListener('hashchange', () => demands.readLink(location.hash));
  addEventListener('storage', ({ key }) => {
    // The key is null if the whole storage was cleared.
    if (key === null || [REQUIREMENT_KEY, PINS_KEY, KNOWN_HELPERS_KEY].includes(key)) demands.changed();
  });
  return demands;
}
