/**
 * Matches the guesses of the training worker with the examples that a person has added to the dashboard.
 *
 * The worker answers some time after a request, and the person may have changed the examples by then. Each change makes
 * a new shard, so predictions are stored by the shard's identity.
 */
import type { TrainerEvent } from '../training/trainer';

type Guessed = Extract<TrainerEvent, { readonly type: 'guessed' }>;
type GuessRequest = { readonly run: string; readonly series: number; guesses: Guessed['guesses'] | null };

export class OwnGuesses {
  #lastId = 0;
  /** The request for each shard. It is forgotten with the shard. */
  readonly #requests = new WeakMap<Uint8Array, GuessRequest>();
  /** The requests that wait for a reply, by their id. */
  readonly #waiting = new Map<number, GuessRequest>();

  /** Register a request for predictions of a shard by a model of this run, and return the id to send with it. */
  idFor(run: string, shard: Uint8Array): number {
    // Reuse the record, so that the predictions of the run's previous model stay on screen until the new ones arrive.
    const earlier = this.#requests.get(shard);
    const request = earlier?.run === run ? earlier : { run, series: this.#lastId, guesses: null };
    this.#requests.set(shard, request);
    this.#lastId += 1;
    this.#waiting.set(this.#lastId, request);
    return this.#lastId;
  }

  /** Return the number that all requests for this shard and its latest run share. Call `idFor` first. */
  seriesOf(shard: Uint8Array): number {
    return this.#requests.get(shard)!.series;
  }

  /** Store the worker's reply with its request. Null, and a reply that was already stored, are ignored. */
  receive(reply: Guessed | null): void {
    const request = reply && this.#waiting.get(reply.id);
    if (!request) return;
    request.guesses = reply.guesses;
    // The worker has skipped the earlier requests that still wait.
    for (const [id, waiting] of this.#waiting) {
      if (waiting === request && id <= reply.id) this.#waiting.delete(id);
    }
  }

  /** Return the latest predictions for this run and shard, or null without any. */
  select(run: string, shard: Uint8Array | null): Guessed['guesses'] | null {
    const request = shard && this.#requests.get(shard);
    return request?.run === run ? request.guesses : null;
  }
}
