/** Keeps corrections until the server has them, also across a reload. */
import { list, optional, parseJson, record, text } from '../schemas/checks';
import type { NewCorrection } from '../schemas/generated/review';

type Kept = Pick<Storage, 'getItem' | 'setItem' | 'removeItem'>;
const HandedOver = list(record({ photo: text(), label: optional(text()) }));
const LOOPBACK = ['127.0.0.1', 'localhost'];

export class Unsaved {
  readonly #labels = new Map<string, string | null>();

  /** Each photo has its own key in the storage, so that two tabs do not overwrite each other's corrections. */
  constructor(
    private readonly storage: Kept,
    private readonly file: string,
    photos: Iterable<string>,
  ) {
    for (const photo of photos) {
      const kept = storage.getItem(this.#key(photo));
      if (kept !== null) this.#labels.set(photo, kept === '' ? null : kept);
    }
  }

  get all(): NewCorrection[] {
    return [...this.#labels].map(([photo, label]) => ({ photo, label }));
  }

  get size(): number {
    return this.#labels.size;
  }

  add({ photo, label }: NewCorrection): void {
    this.#labels.set(photo, label);
    try {
      this.storage.setItem(this.#key(photo), label ?? '');
    } catch {
      // The storage is full. The page still has the correction, and asks before it is closed.
    }
  }

  /** Forget corrections that are safe elsewhere, unless the person has changed them meanwhile. */
  forget(saved: readonly NewCorrection[]): void {
    for (const { photo, label } of saved) {
      if (this.#labels.get(photo) !== label) continue;
      this.#labels.delete(photo);
      this.storage.removeItem(this.#key(photo));
    }
  }

  #key(photo: string): string {
    return `fedbus.review/${this.file}/${photo}`;
  }
}

/**
 * Return the address of a new review server with these corrections in its fragment, or null if it is no such address.
 * That server has another port, so its page cannot read this one's storage.
 */
export function withCorrections(address: string, corrections: readonly NewCorrection[]): string | null {
  if (!URL.canParse(address.trim())) return null;
  const url = new URL(address.trim());
  const fragment = new URLSearchParams(url.hash.slice(1));
  if (url.protocol !== 'http:' || !LOOPBACK.includes(url.hostname) || !fragment.has('token')) return null;
  fragment.set('unsaved', JSON.stringify(corrections));
  url.hash = fragment.toString();
  return url.href;
}

/** Return the corrections in a fragment that `withCorrections` has made. They count only together with a token. */
export function handedOver(hash: string): readonly NewCorrection[] {
  const fragment = new URLSearchParams(hash.slice(1));
  const json = fragment.get('unsaved');
  return json === null || !fragment.has('token') ? [] : parseJson(json, HandedOver, 'the address');
}
