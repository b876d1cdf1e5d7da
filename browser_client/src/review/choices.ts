/** Orders the classes that are offered for a photo. The first ones get the keys 1 to 9. */
import type { ListedPhoto } from '../schemas/generated/review';
import { type Labels, guessOf } from './views';

export const KEYED_CHOICES = 9;
/** The ranks of the reasons to offer a class early. */
const RANK = { guess: 0, runnerUp: 1, sameMistake: 2, sharedWord: 3, used: 4, other: 5 };

const folded = (text: string): string => text.normalize('NFD').replace(/\p{M}/gu, '').toLowerCase();
const wordsOf = (name: string): string[] => folded(name).match(/[\p{L}\p{N}]{3,}/gu) ?? [];

export class Choices {
  readonly #folded: ReadonlyMap<string, string>;
  readonly #words: ReadonlyMap<string, readonly string[]>;
  readonly #initials: ReadonlySet<string>;

  constructor(private readonly classes: readonly string[]) {
    this.#folded = new Map(classes.map((name) => [name, folded(name)]));
    this.#words = new Map(classes.map((name) => [name, wordsOf(name)]));
    this.#initials = new Set(classes.map((name) => name.charAt(0)));
  }

  /** Return the key of the class at a place in the offer. A digit with which a name begins starts a search instead. */
  keyOf(place: number): string | null {
    const digit = String(place + 1);
    return place < KEYED_CHOICES && !this.#initials.has(digit) ? digit : null;
  }

  /** Return all classes, the likely ones first. If each has a key, their order never changes, so fingers learn it. */
  for(photo: ListedPhoto, photos: readonly ListedPhoto[], labels: Labels): readonly string[] {
    if (this.classes.length <= KEYED_CHOICES) return this.classes;
    const guess = guessOf(photo, labels) ?? photo.guess;
    const original = photo.label ?? photo.guess;
    const ranks = new Map<string, number>();
    const offer = (name: string, rank: number): void => {
      ranks.set(name, Math.min(rank, ranks.get(name) ?? RANK.other));
    };
    for (const other of photos) {
      const correction = labels.corrections.get(other.id);
      if (correction === undefined || correction === other.label) continue;
      offer(correction, (other.label ?? other.guess) === original ? RANK.sameMistake : RANK.used);
    }
    photo.runners_up.forEach((name, place) => offer(name, RANK.runnerUp + (place + 1) / (photo.runners_up.length + 1)));
    if (original !== null) offer(original, RANK.runnerUp);
    if (guess !== null) {
      offer(guess, RANK.guess);
      const guessed = this.#words.get(guess) ?? [];
      for (const [name, words] of this.#words) {
        if (words.some((word) => guessed.includes(word))) offer(name, RANK.sharedWord);
      }
    }
    const rankOf = (name: string): number => ranks.get(name) ?? RANK.other;
    return [...this.classes].sort((first, second) => rankOf(first) - rankOf(second));
  }

  /** Return the classes that contain a text: the one with this name, those that begin with it, and the others. */
  matching(query: string): readonly string[] {
    const sought = folded(query.trim());
    const rankOf = (name: string): number => {
      const text = this.#folded.get(name)!;
      if (text === sought) return 0;
      return text.startsWith(sought) ? 1 : 2;
    };
    const found = this.classes.filter((name) => this.#folded.get(name)!.includes(sought));
    return found.sort((first, second) => rankOf(first) - rankOf(second));
  }
}
