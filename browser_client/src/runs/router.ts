/**
 * Decides which round of an asynchronous run receives an event. An update belongs to the first round that closes with
 * it, whatever round its task is from. Mirrors agents/core/rounds/asynchronous.py, which gives the reasons.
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
 */
export class RoundRouter {
  /** Digest of each planned round's base model. */
  readonly #bases = new Map<number, string>();
  /** Round and user of the tasks without an update. */
  readonly #openTasks = new Set<string>();
  /** The round that receives updates now, and the one after which no other does. */
  #collecting: number | null = null;
  #final: number | null = null;
  /** Each closed round, with the sequence of its last update. */
  readonly #closed: { readonly round: number; readonly through: number }[] = [];
  /** Events about updates since the last closed round. `position` is the sequence that decides on their round. */
  #undecided: { readonly position: number; readonly stored: StoredEvent }[] = [];
  /** The own round of each update without an open task, by sequence. */
  readonly #refused = new Map<number, number>();

  constructor(
    readonly lastRound: number,
    readonly maxStaleness: number,
  ) {}

  /** Return the events to apply now: this one, and those that waited for its round. Call this once for each event. */
  deliveries(event: RoundEvent, sequence: number, time: string): readonly Delivery[] {
    const stored = { event, sequence, time };
    const toOwnRound = { ...stored, round: event.data.round };
    switch (event.type) {
      case 'fedbus.round.planned':
        return [toOwnRound, ...this.#plan(event.data)];
      case 'fedbus.task.assigned':
        this.#openTasks.add(keyOf(event.data));
        return [toOwnRound];
      case 'fedbus.update.submitted': {
        const isExpected = event.data.base_model === this.#bases.get(event.data.round);
        const endsOpenTask = isExpected && this.#openTasks.delete(keyOf(event.data));
        if (endsOpenTask) return this.#collect(sequence, stored);
        this.#refused.set(sequence, event.data.round);
        return [toOwnRound];
      }
      case 'fedbus.update.rejected':
        return this.#reject(event.data, stored);
      case 'fedbus.round.closed':
        this.#end(event.data.round, event.data.through);
        return [toOwnRound];
      case 'fedbus.round.failed':
        this.#end(event.data.round, null);
        return [toOwnRound];
      default:
        return [toOwnRound];
    }
  }

  /** Open a round, and give it the events that no closed round has taken. */
  #plan({ round, base_model }: DataOf<'fedbus.round.planned'>): readonly Delivery[] {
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

  /** Leave out updates that are too old: their round rejects them. */
  #deliver(round: number, stored: StoredEvent): readonly Delivery[] {
    const isUpdate = stored.event.type === 'fedbus.update.submitted';
    const isTooOld = round - stored.event.data.round > this.maxStaleness;
    return isUpdate && isTooOld ? [] : [{ ...stored, round }];
  }

  /** Route a rejection. One whose `attempt` is `seq-N` goes to the round that has the update with the sequence N. */
  #reject(data: DataOf<'fedbus.update.rejected'>, stored: StoredEvent): readonly Delivery[] {
    if (!data.attempt.startsWith('seq-')) {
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
