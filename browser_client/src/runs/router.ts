/**
 * Decides which round of an asynchronous run receives an event.
 *
 * An event names its "own" round, which is that of its task. But a slow update counts in the round that is open when it
 * arrives. `round.closed` names the sequence of the round's last update (`through`). So the events alone decide, and
 * every reader gets the same result. Mirrors agents/core/rounds/router.py.
 */
import type { DataOf, RoundEvent } from './entry';

/** An event for a round, with its sequence and time in the stream. */
export interface Delivery {
  readonly round: number;
  readonly event: RoundEvent;
  readonly sequence: number;
  readonly time: string;
}

type StoredEvent = Omit<Delivery, 'round'>;

/**
 * Routes the events of one run. An update goes to the open round at once. If that round closes without it, the next
 * round receives it again.
 *
 * For example, round 3 receives updates with the sequences 40 and 42, and then closes with `through: 40`. Update 42
 * stays in `#undecided`, and is delivered to round 4 as soon as that is planned.
 */
export class RoundRouter {
  /** Digest of each planned round's base model. */
  readonly #bases = new Map<number, string>();
  /** Round and user of the tasks without an update. */
  readonly #openTasks = new Set<string>();
  /** The round that receives updates now. Null between the end of one round and the `round.planned` of the next. */
  #collecting: number | null = null;
  /** The last or failed round, once it has ended. No round follows, so it receives all later updates. */
  #final: number | null = null;
  /** Each closed round, with the sequence of its last update. */
  readonly #closed: { readonly round: number; readonly through: number }[] = [];
  /**
   * The updates and rejections that no closed round has taken. `position` decides on their round. It is the event's
   * sequence, or for the rejection of a published update the sequence of that update.
   */
  #undecided: { readonly position: number; readonly stored: StoredEvent }[] = [];
  /** For each unexpected update, by its sequence, the round that it names. Its rejection must go to the same round. */
  readonly #refused = new Map<number, number>();

  constructor(
    readonly lastRound: number,
    /** The most rounds by which an update may be later than its task. */
    readonly maxStaleness: number,
  ) {}

  /** Return the events to apply now: this one, and those that waited for its round. Call this once for each event. */
  deliveries(event: RoundEvent, sequence: number, time: string): readonly Delivery[] {
    const stored = { event, sequence, time };
    const toOwnRound = { ...stored, round: event.data.round };
    switch (event.type) {
      case 'fedbus.round.planned':
        return [toOwnRound, ...this.#routePlanned(event.data)];
      case 'fedbus.task.assigned':
        // From now on, exactly one update is expected for this round and user.
        this.#openTasks.add(keyOf(event.data));
        return [toOwnRound];
      case 'fedbus.update.submitted': {
        const isExpected = event.data.base_model === this.#bases.get(event.data.round);
        const endsOpenTask = isExpected && this.#openTasks.delete(keyOf(event.data));
        if (endsOpenTask) return this.#collect(sequence, stored);
        // The update has no open task, or comes from the wrong model. Its own round rejects it.
        this.#refused.set(sequence, event.data.round);
        return [toOwnRound];
      }
      case 'fedbus.update.rejected':
        return this.#reject(event.data, stored);
      case 'fedbus.round.closed':
        this.#end(event.data.round, event.data.through);
        return [toOwnRound];
      case 'fedbus.round.failed':
        // A failed round ends the run.
        this.#end(event.data.round, null);
        return [toOwnRound];
      default:
        return [toOwnRound];
    }
  }

  /** Open a round, and give it the events that no closed round has taken. */
  #routePlanned({ round, base_model }: DataOf<'fedbus.round.planned'>): readonly Delivery[] {
    if (this.#bases.has(round)) return [];
    this.#bases.set(round, base_model.sha256);
    this.#collecting = round;
    return this.#undecided.flatMap(({ stored }) => this.#deliver(round, stored));
  }

  /** Give an event to the round that receives updates now, and keep it in case that round closes without it. */
  #collect(position: number, stored: StoredEvent): readonly Delivery[] {
    if (this.#final === null) this.#undecided.push({ position, stored });
    const round = this.#final ?? this.#collecting;
    return round === null ? [] : this.#deliver(round, stored);
  }

  /**
   * Address an event to a round. An update that is too old is left out, since its rejection follows as another event.
   */
  #deliver(round: number, stored: StoredEvent): readonly Delivery[] {
    const isUpdate = stored.event.type === 'fedbus.update.submitted';
    const isTooOld = round - stored.event.data.round > this.maxStaleness;
    return isUpdate && isTooOld ? [] : [{ ...stored, round }];
  }

  /**
   * Route a rejection. If its `attempt` is `seq-N`, it concerns the update with the sequence N, and goes to the round
   * that has this update. Any other rejection has no update in the stream, so its own sequence decides.
   */
  #reject(data: DataOf<'fedbus.update.rejected'>, stored: StoredEvent): readonly Delivery[] {
    if (!data.attempt.startsWith('seq-')) {
      // The code `refused` means that no client can do the task, so no update is expected any more.
      if (data.code === 'refused') this.#openTasks.delete(keyOf(data));
      return this.#collect(stored.sequence, stored);
    }
    const sequence = Number(data.attempt.slice('seq-'.length));
    const round = this.#refused.get(sequence) ?? this.#closed.find(({ through }) => sequence <= through)?.round;
    return round === undefined ? this.#collect(sequence, stored) : [{ ...stored, round }];
  }

  /** End a round. `through` is the sequence of its last update, or null if it has failed. */
  #end(round: number, through: number | null): void {
    if (round !== this.#collecting) return;
    this.#collecting = null;
    if (through === null || round >= this.lastRound) {
      this.#final = round;
      this.#undecided = [];
      return;
    }
    this.#closed.push({ round, through });
    this.#undecided = this.#undecided.filter(({ position }) => position > through);
  }
}

const keyOf = ({ round, user }: { readonly round: number; readonly user: string }): string => `${round}.${user}`;
