/** Counts the visitors of a run and what they report. Mirrors agents/core/views/visitors.py, which explains the fields. */
import { MOST_POOLS, POOLED_EXAMPLES } from '../schemas/generated/results';
import type { RunContents } from './contents';
import type { DataOf, KnownEvent } from './entry';
import { ModelChoice } from './model_choice';

export type Pool = Record<'first' | 'last' | 'count' | 'right', number>;

export class VisitorsView {
  readonly totals = new Map<string, readonly [number, number]>();
  /** What each round's visitors have reported. */
  readonly scores = new Map<number, Pool>();
  readonly choice: ModelChoice;
  readonly #cap: number;
  #removable: ReturnType<ModelChoice['removable']> | null = null;

  constructor(
    started: DataOf<'fedbus.run.started'>,
    private readonly has: RunContents,
  ) {
    this.choice = new ModelChoice(started);
    this.#cap = started.config.images_per_user;
  }

  get shared_round(): number {
    return this.choice.round;
  }

  get went_back(): ReadonlyMap<number, number> {
    return this.choice.went_back;
  }

  /** The result of `ModelChoice.removable`, kept until the next event because each row of a table asks for it. */
  get removable(): ReadonlyMap<number, ReadonlySet<string>> {
    return (this.#removable ??= this.choice.removable());
  }

  /** Apply the run's next event. */
  fold(event: KnownEvent): void {
    this.choice.fold(event);
    this.#removable = null;
    const { type, data } = event;
    if (type === 'fedbus.update.submitted') {
      const [judged, corrected] = this.totals.get(data.client) ?? [0, 0];
      this.totals.set(data.client, [data.metrics.judged, data.metrics.corrected]);
      const added = Math.min(data.metrics.judged - judged, this.#cap);
      const wrong = Math.max(0, Math.min(data.metrics.corrected - corrected, added));
      if (added > 0 && this.has.user_figures) this.#add(data.round, added, added - wrong);
    } else if (type === 'fedbus.model.published') {
      const accuracy = data.privacy?.accuracy ?? null;
      if (accuracy !== null) this.#add(data.round, data.updates, data.updates * accuracy);
    }
  }

  #add(round: number, count: number, right: number): void {
    this.scores.set(round, joined(this.scores.get(round), { first: round, last: round, count, right }));
  }

  /** Count the new examples and the corrections of a round or of all. A count that the run lacks is left out. */
  counts(round?: number): (readonly [string, number])[] {
    const scores = round === undefined ? [...this.scores.values()] : [this.scores.get(round) ?? EMPTY];
    const { count, right } = scores.reduce(joined, EMPTY);
    const all = [['new examples', count] as const, ['corrections', count - right] as const];
    return this.has.user_figures ? all.slice(0, this.has.classes ? 2 : 1) : [];
  }

  /** The scores of neighbouring rounds. A small rest joins the pool before it. Going back begins a new pool. */
  get pools(): Pool[] {
    const scores = this.has.classes ? [...this.scores.values()].sort((a, b) => a.first - b.first) : [];
    const size = Math.max(this.has.user_figures ? POOLED_EXAMPLES : 0, scores.reduce(joined, EMPTY).count / MOST_POOLS);
    return [0, ...this.went_back.keys()].flatMap((start, at, starts) => {
      const part = scores.filter(({ first }) => start <= first && first < (starts[at + 1] ?? Infinity));
      const pools: Pool[] = [];
      let left = part.reduce(joined, EMPTY).count;
      for (const score of part) {
        pools.push(Math.min(pools.at(-1)?.count ?? 0, left) >= size ? score : joined(pools.pop(), score));
        left -= score.count;
      }
      return pools;
    });
  }
}

const EMPTY: Pool = { first: 0, last: 0, count: 0, right: 0 };

const joined = (a: Pool | undefined, b: Pool): Pool =>
  a ? { first: a.first, last: b.last, count: a.count + b.count, right: a.right + b.right } : b;
