/** The bytes and seconds that the rounds of a run cost. Mirrors agents/core/views/cost.py, which says what counts. */
import { TOKENIZER } from '../schemas/generated/constants';
import type { Manifest } from '../schemas/generated/manifest';
import { encodedSize } from '../training/encoding';
import type { DataOf, KnownEvent } from './entry';
import { secondsBetween } from './timing';

/** Bytes that all users together sent and received, and the seconds from the plan of a round to its model. */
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
  readonly #plans = new Map<number, readonly [DataOf<'fedbus.round.planned'>, string]>();

  /** Apply one event of the run. Applying it twice changes nothing. */
  fold({ type, data }: KnownEvent, time: string): void {
    if (type === 'fedbus.run.started') this.#started = data;
    else if (type === 'fedbus.round.planned' && !this.#plans.has(data.round)) this.#plans.set(data.round, [data, time]);
    else if (type === 'fedbus.model.published' && !this.rounds.has(data.round)) this.#count(data, time);
  }

  #count({ round, updates }: DataOf<'fedbus.model.published'>, time: string): void {
    const planned = this.#plans.get(round);
    if (this.#started === null || planned === undefined) return;
    const [plan, plannedAt] = planned;
    const { strategy, training, protection } = this.#started.config;
    const keepsState = strategy === 'scaffold' || training.personal.length > 0 || training.ditto > 0;
    const hasControl = strategy === 'scaffold' && plan.server_state !== null;
    const hasState = keepsState && (round > 1 || this.#started.forked_from !== null);
    // Control variates and states are float32 vectors as long as the model.
    const vector = plan.base_model.size;
    const unmasked = plan.sums === 0 ? training.encoding : 'sums';
    const update = encodedSize(protection === null ? unmasked : 'masked', plan.sums || Math.floor(vector / 4));
    const sends = Number(this.#started.partition !== 'central');
    const cost = {
      bytes_up: sends * updates * (update + vector * Number(keepsState)),
      bytes_down: sends * plan.users * vector * (1 + Number(hasControl) + Number(hasState)),
      seconds: secondsBetween(plannedAt, time)!,
    };
    this.rounds.set(round, cost);
    if (round < this.#newest) return;
    this.#newest = round;
    const sum = (key: keyof Cost): number => this.total[key] + cost[key];
    this.total = { bytes_up: sum('bytes_up'), bytes_down: sum('bytes_down'), seconds: sum('seconds') };
  }
}

/** Rough size of the compressed engine and scripts in a browser without a GPU. */
const ENGINE_BYTES = 4e6;

/** Estimate what a visitor downloads once, before its first prediction. That is far more than the cost of the rounds. */
export function visitorBytes({ engines, files }: Manifest): number {
  const roles = new Set([...(engines['step'] ?? Object.keys(files)), 'trainable', TOKENIZER]);
  return [...roles].reduce((bytes, role) => bytes + (files[role]?.size ?? 0), ENGINE_BYTES);
}
