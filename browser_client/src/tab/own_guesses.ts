/**
 * Matches the trainer's predictions with the examples that a person has added to the dashboard. The trainer answers
 * some time after a request, and the person may have changed the examples by then. A shard is the file with those
 * examples.
 */
import type { TrainerEvent } from '../training/trainer';

type Guessed = Extract<TrainerEvent, { readonly type: 'guessed' }>;
type GuessRequest = { readonly run: string; guesses: Guessed['guesses'] | null };

export class OwnGuesses {
  #lastId = 0;
  /** The request for each shard. It is forgotten with the shard. */
  readonly #requests = new WeakMap<Uint8Array, GuessRequest>();
  /** The requests that wait for an answer, by their id. */
  readonly #waiting = new Map<number, GuessRequest>();

  /** Return the id with which to request predictions for a shard by a model of this run. */
  idFor(run: string, shard: Uint8Array): number {
    const earlier = this.#requests.get(shard);
    const request = earlier?.run === run ? earlier : { run, guesses: null };
    this.#requests.set(shard, request);
    this.#lastId += 1;
    this.#waiting.set(this.#lastId, request);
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
