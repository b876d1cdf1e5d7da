/** Keeps corrections until the server has them, also across a reload. */
import { integer, list, optional, parseJson, record, text } from '../schemas/checks';
import type { NewCorrection } from '../schemas/generated/review';

type Kept = Pick<Storage, 'getItem' | 'setItem' | 'removeItem'>;
const HandedOver = list(record({ photo: text(), label: optional(text()), replaces: optional(integer(0)) }));
const LOOPBACK = ['127.0.0.1', 'localhost'];

export class Unsaved {
  readonly #corrections = new Map<string, NewCorrection>();
  /** The photos whose corrections did not fit into the storage. */
  readonly #onlyHere = new Set<string>();

  /** Each photo has its own keys in the storage, so that two tabs do not overwrite each other's corrections. */
  constructor(
    private readonly storage: Kept,
    private readonly file: string,
    photos: Iterable<string>,
  ) {
    for (const photo of photos) {
      const label = storage.getItem(this.#key(photo));
      if (label === null) continue;
      const replaces = storage.getItem(`${this.#key(photo)}/replaces`);
      this.#corrections.set(photo, { photo, label: label || null, replaces: replaces ? Number(replaces) : null });
    }
  }

  get all(): NewCorrection[] {
    return [...this.#corrections.values()];
  }

  get size(): number {
    return this.#corrections.size;
  }

  /** Whether a reload would lose a correction. */
  get isOnlyInTab(): boolean {
    return this.all.some(({ photo }) => this.#onlyHere.has(photo));
  }

  of(photo: string): NewCorrection | undefined {
    return this.#corrections.get(photo);
  }

  add(correction: NewCorrection): void {
    const { photo, label, replaces } = correction;
    this.#corrections.set(photo, correction);
    try {
      this.storage.setItem(`${this.#key(photo)}/replaces`, String(replaces ?? ''));
      this.storage.setItem(this.#key(photo), label ?? '');
      this.#onlyHere.delete(photo);
    } catch {
      // The storage is full. The page still has the correction, and asks before it is closed.
      this.#onlyHere.add(photo);
      // After a reload, an earlier correction would be sent and replace this one.
      this.storage.removeItem(this.#key(photo));
    }
  }

  /** Forget a correction that is safe elsewhere, unless the person has changed it meanwhile. */
  forget(saved: NewCorrection): void {
    if (this.#corrections.get(saved.photo) !== saved) return;
    this.#corrections.delete(saved.photo);
    // Another tab may have a later correction of this photo.
    if (this.storage.getItem(this.#key(saved.photo)) !== (saved.label ?? '')) return;
    this.storage.removeItem(this.#key(saved.photo));
    this.storage.removeItem(`${this.#key(saved.photo)}/replaces`);
  }

  /** Forget what another tab has found in the storage and saved. Sending it again could replace a later label. */
  forgetSavedElsewhere(): void {
    for (const photo of this.#corrections.keys()) {
      const isGone = this.storage.getItem(this.#key(photo)) === null;
      if (isGone && !this.#onlyHere.has(photo)) this.#corrections.delete(photo);
    }
  }

  #key(photo: string): string {
    return `fedbus.review/${this.file}/${photo}`;
  }
}

/**
 * Return the address of a new review server with these corrections in its fragment, or null if it is no such address.
 * If that server has another port, its page cannot read this one's storage.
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
