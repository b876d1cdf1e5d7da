/**
 * Counts the bytes and seconds that the rounds of a run cost.
 *
 * Users upload their updates and download the model. Some strategies add a state for each user, and SCAFFOLD adds a
 * control variate. Examples, rejected updates and one-time downloads do not count. Mirrors fedbus/runs/views/cost.py.
 */
import { encodedSize } from '../training/encoding';
import type { DataOf, KnownEvent } from './entry';
import { secondsBetween } from './timing';

/** Bytes that all users together sent and received, and the seconds from `round.planned` to the model. */
export interface Cost {
  readonly bytes_up: number;
  readonly bytes_down: number;
  readonly seconds: number;
}

export class RunCost {
  /** The cost of each round that has a model, by number. */
  readonly rounds = new Map<number, Cost>();
  /** The cost until the newest model. */
  total: Cost = { bytes_up: 0, bytes_down: 0, seconds: 0 };
  #newest = 0;
  #started: DataOf<'fedbus.run.started'> | null = null;
  readonly #planned = new Map<number, { readonly planned: DataOf<'fedbus.round.planned'>; readonly time: string }>();

  /** Apply one event of the run. Applying it twice changes nothing. */
  fold({ type, data }: KnownEvent, time: string): void {
    if (type === 'fedbus.run.started') this.#started = data;
    else if (type === 'fedbus.round.planned' && !this.#planned.has(data.round))
      this.#planned.set(data.round, { planned: data, time });
    else if (type === 'fedbus.model.published' && !this.rounds.has(data.round)) this.#count(data, time);
  }

  /** Record the cost of a round whose model was published at `time`. */
  #count({ round, updates }: DataOf<'fedbus.model.published'>, time: string): void {
    const begun = this.#planned.get(round);
    if (this.#started === null || begun === undefined) return;
    const cost = { ...trafficOf(this.#started, begun.planned, updates), seconds: secondsBetween(begun.time, time)! };
    this.rounds.set(round, cost);
    // A model that arrives after that of a later round does not change the total.
    if (round < this.#newest) return;
    this.#newest = round;
    const sum = (key: keyof Cost): number => this.total[key] + cost[key];
    this.total = { bytes_up: sum('bytes_up'), bytes_down: sum('bytes_down'), seconds: sum('seconds') };
  }
}

/** Return the bytes of a round whose model is made of this number of updates. */
function trafficOf(
  started: DataOf<'fedbus.run.started'>,
  planned: DataOf<'fedbus.round.planned'>,
  updates: number,
): Omit<Cost, 'seconds'> {
  // The central baseline has all examples on one machine.
  if (started.partition === 'central') return { bytes_up: 0, bytes_down: 0 };
  const { strategy, training, protection } = started.config;
  const keepsState = strategy === 'scaffold' || training.personal.length > 0 || training.ditto > 0;
  // There is nothing to download until an earlier round, or the run that this one was forked from, has produced it.
  const downloadsControl = strategy === 'scaffold' && planned.server_state !== null;
  const downloadsState = keepsState && (planned.round > 1 || started.forked_from !== null);
  // Control variates and states are float32 vectors as long as the model.
  const vectorBytes = planned.base_model.size;

  // If the model is solved from sums over the examples, `sums` is their number. Otherwise it is 0, and an update
  // contains a change for each parameter.
  const values = planned.sums || Math.floor(vectorBytes / Float32Array.BYTES_PER_ELEMENT);
  const unmasked = planned.sums === 0 ? training.encoding : 'sums';
  let upload = encodedSize(protection === null ? unmasked : 'masked', values);
  if (keepsState) upload += vectorBytes;

  let download = vectorBytes;
  if (downloadsControl) download += vectorBytes;
  if (downloadsState) download += vectorBytes;
  // Every selected user downloads, even one whose update does not end up in the model.
  return { bytes_up: updates * upload, bytes_down: planned.users * download };
}
