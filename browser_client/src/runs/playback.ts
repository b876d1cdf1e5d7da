/**
 * Plays the events of a run, to give its state (a `RunView`) after any of them.
 *
 * The gateway's feed or a recording calls `push`. Each event is added once and in order, even if it arrives again after
 * a reconnect. `work` then parses the events and applies them to the view, in slices that keep the dashboard
 * responsive. To show an earlier time, it applies the events again, which is fast enough to need no snapshots.
 *
 * A position counts the events of this run, unlike a sequence, which counts those of all runs.
 */
import { CheckError } from '../schemas/checks';
import { type DataOf, type Entry, type EventType, idsOf, readEntry } from './entry';
import { foldEvent, foldProgress, newRunView, type RunView } from './run_view';

/** Steps between two readings of the clock, which costs more than a small event. */
const STEPS_PER_CLOCK_READING = 16;

interface PendingEvent {
  readonly json: string;
  readonly sequence: number;
  readonly time: string | null;
}

export class Playback {
  readonly entries: Entry[] = [];
  readonly #byId = new Map<string, Entry>();
  /** The events that each event has caused, by the id of the cause. */
  readonly #effects = new Map<string, Entry[]>();
  readonly #byUser = new Map<string, Entry[]>();
  /** The pushed events. Those from the index `#next` on are not parsed yet. */
  #pending: PendingEvent[] = [];
  #next = 0;
  #lastSequence = 0;
  /** The number of entries that are applied to the view. */
  #folded = 0;
  /** Number of events to show. Null follows the run live. */
  #until: number | null = null;
  #view: RunView;
  /** Changes whenever the view changes. */
  version = 0;
  #isRead = false;
  #isCaughtUp = false;
  /** Why the last malformed event was skipped, or empty. */
  problem = '';

  constructor(readonly run: string) {
    this.#view = newRunView(run);
  }

  /** The run at the requested position, as far as `work` has processed its events. */
  get view(): RunView {
    return this.#view;
  }

  /** True if there is nothing left to process: the view has reached the requested position. */
  get isUpToDate(): boolean {
    return this.#next >= this.#pending.length && this.#folded === this.#target();
  }

  /** True once the view has included all events that existed when the run was opened. */
  get isRead(): boolean {
    this.#isRead ||= this.#isCaughtUp && this.isUpToDate;
    return this.#isRead;
  }

  /** Record that all existing events have been pushed. */
  caughtUp(): void {
    this.#isCaughtUp = true;
  }

  get isLive(): boolean {
    return this.#until === null;
  }

  /** The last event that the view includes. */
  get current(): Entry | null {
    return this.entries[this.#folded - 1] ?? null;
  }

  /** Number of events that the view includes. */
  get position(): number {
    return this.#folded;
  }

  /** Sequence in the event stream of the last event received, or 0. */
  get lastSequence(): number {
    return this.#lastSequence;
  }

  /** Add an event. One that was added before is ignored. */
  push(json: string, sequence: number, time: string | null = null): void {
    if (sequence <= this.#lastSequence) return;
    this.#lastSequence = sequence;
    this.#pending.push({ json, sequence, time });
  }

  /**
   * Apply a client's report of its training progress, which is not a stored event. It is dropped unless the view shows
   * the present. Throws CheckError if it is malformed.
   */
  applyProgress(progress: unknown): void {
    if (!this.isLive || !this.isUpToDate) return;
    this.version += 1;
    foldProgress(this.#view, progress);
  }

  /** Show the run after its first `position` events, or live if it is null. `work` then updates the view. */
  seek(position: number | null): void {
    this.#until = position === null ? null : Math.max(1, Math.min(position, this.entries.length));
    // Events cannot be undone, so going back rebuilds the view from the first one.
    if (this.#until !== null && this.#until < this.#folded) {
      this.#view = newRunView(this.run);
      this.#folded = 0;
      this.version += 1;
    }
  }

  /** Process events for about `ms` milliseconds. Returns true if there are more to process. */
  work(ms: number, now: () => number = () => performance.now()): boolean {
    const end = now() + ms;
    let steps = 0;
    while (!this.isUpToDate) {
      if (this.#next < this.#pending.length) this.#read(this.#pending[this.#next++]!);
      else this.#fold(this.entries[this.#folded++]!);
      steps += 1;
      if (steps % STEPS_PER_CLOCK_READING === 0 && now() >= end) break;
    }
    // Free the queue once all of it is parsed.
    if (this.#next === this.#pending.length && this.#next > 0) {
      this.#pending = [];
      this.#next = 0;
    }
    return !this.isUpToDate;
  }

  /** Return the number of events up to a time, in milliseconds since the epoch. */
  positionAt(time: number): number {
    return this.#countWhile((entry) => Date.parse(entry.time) <= time);
  }

  /** Return the position `ms` milliseconds later, or earlier if negative. It differs by at least one event. */
  positionAfter(ms: number): number {
    const time = Date.parse(this.current?.time ?? '');
    const position = this.positionAt(time + ms);
    // The next event can be more than `ms` away. Stepping with the keyboard would then never get past that pause.
    return ms > 0 ? Math.max(position, this.position + 1) : Math.min(position, this.position - 1);
  }

  /** Return the event with this sequence in the event stream, or null if it is not one of this run. */
  withSequence(sequence: number): Entry | null {
    const entry = this.entries[this.#countWhile((earlier) => earlier.sequence < sequence)];
    return entry?.sequence === sequence ? entry : null;
  }

  /**
   * Return the latest event of a type that the view includes, optionally only for one round and user. Unlike in
   * `latestData`, the type lacks the prefix `fedbus.`.
   */
  latest(type: string, round: number | null = null, user: string | null = null): Entry | null {
    if (user !== null) {
      const events = this.eventsOf(user).filter((entry) => entry.type === type);
      const ofRound = events.filter((entry) => round === null || idsOf(entry).round === round);
      return ofRound.at(-1) ?? null;
    }
    for (let index = this.#folded - 1; index >= 0; index--) {
      const entry = this.entries[index]!;
      if (entry.type !== type) continue;
      if (round === null || idsOf(entry).round === round) return entry;
    }
    return null;
  }

  /** Return the data of the latest event of a type that the view includes, optionally only for one round. */
  latestData<T extends EventType>(type: T, round: number | null = null): DataOf<T> | undefined {
    return this.latest(type.slice('fedbus.'.length), round)?.event?.data as DataOf<T> | undefined;
  }

  /** Return the events about a user that the view includes. */
  eventsOf(user: string): readonly Entry[] {
    const last = this.current?.sequence ?? 0;
    return (this.#byUser.get(user) ?? []).filter(({ sequence }) => sequence <= last);
  }

  /** Return the event that caused this one, if it belongs to this run. */
  causeOf(entry: Entry): Entry | null {
    return this.#byId.get(entry.cause) ?? null;
  }

  /** Return the events that this one caused. */
  effectsOf(entry: Entry): readonly Entry[] {
    return this.#effects.get(entry.id) ?? [];
  }

  /** Return the number of events for which a condition holds, by binary search. They must be the first ones. */
  #countWhile(holds: (entry: Entry) => boolean): number {
    let low = 0;
    let high = this.entries.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (holds(this.entries[middle]!)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #target(): number {
    return this.#until ?? this.entries.length;
  }

  /** Parse an event, and add it to the entries and their indices. A malformed one only sets `problem`. */
  #read({ json, sequence, time }: PendingEvent): void {
    try {
      const entry = readEntry(json, sequence, time);
      this.entries.push(entry);
      this.#byId.set(entry.id, entry);
      if (entry.cause !== '') addTo(this.#effects, entry.cause, entry);
      const { user } = idsOf(entry);
      if (user !== undefined) addTo(this.#byUser, user, entry);
    } catch (error) {
      if (!(error instanceof CheckError)) throw error;
      this.problem = error.message;
    }
  }

  #fold({ event, sequence, time }: Entry): void {
    this.version += 1;
    if (event !== null) foldEvent(this.#view, event, sequence, time);
  }
}

function addTo(lists: Map<string, Entry[]>, key: string, entry: Entry): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [entry]);
  else list.push(entry);
}
