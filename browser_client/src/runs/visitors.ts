/**
 * Counts what the visitors of a run report.
 *
 * A visitor judges the model's predictions, and corrects the wrong ones. Nobody can verify the reported numbers.
 *
 * Masked updates contain no such numbers, so `has.user_figures` is false. Each model then comes with a noisy mean
 * accuracy instead. Mirrors fedbus/runs/views/visitors.py.
 */
import { MOST_POOLS, POOLED_EXAMPLES } from '../schemas/generated/results';
import type { RunContents } from './contents';
import type { DataOf, KnownEvent } from './entry';
import { ModelChoice } from './model_choice';

/**
 * The summed scores of the rounds `first` to `last`: `right` predictions out of `count` new examples. With masked
 * updates, `count` is the number of updates, and `right` the noisy sum of their accuracies.
 */
export type Pool = Record<'first' | 'last' | 'count' | 'right', number>;

export class VisitorsView {
  /** The examples that each visitor has judged and corrected so far, according to its latest update. */
  readonly totals = new Map<string, { readonly judged: number; readonly corrected: number }>();
  /** What each round's visitors have reported. */
  readonly scores = new Map<number, Pool>();
  /** Tracks which model web pages get. It need not be the newest, since a bad round can be withheld or undone. */
  readonly choice: ModelChoice;
  /** The most new examples that count for one update. */
  readonly #cap: number;
  #removable: ReturnType<ModelChoice['removable']> | null = null;

  constructor(
    started: DataOf<'fedbus.run.started'>,
    private readonly has: RunContents,
  ) {
    this.choice = new ModelChoice(started);
    this.#cap = started.config.images_per_user;
  }

  /** The round whose model pages get. */
  get shared_round(): number {
    return this.choice.round;
  }

  get went_back(): ReadonlyMap<number, number> {
    return this.choice.went_back;
  }

  /**
   * The rounds whose contribution an operator can still subtract from the newest model, each with the visitors who were
   * already removed. That is possible if the model is solved from sums over the examples. The result is kept until the
   * next event, because each row of a table asks for it.
   */
  get removable(): ReadonlyMap<number, ReadonlySet<string>> {
    this.#removable ??= this.choice.removable();
    return this.#removable;
  }

  /** Apply the run's next event. */
  fold(event: KnownEvent): void {
    this.choice.fold(event);
    this.#removable = null;
    const { type, data } = event;
    if (type === 'fedbus.update.submitted') {
      const { judged, corrected } = data.metrics;
      const before = this.totals.get(data.client) ?? { judged: 0, corrected: 0 };
      this.totals.set(data.client, { judged, corrected });
      // Updates report running totals. Limit the increase, so that one false report cannot dominate the score.
      const added = Math.min(judged - before.judged, this.#cap);
      const wrong = Math.max(0, Math.min(corrected - before.corrected, added));
      if (added > 0 && this.has.user_figures) this.#add(data.round, added, added - wrong);
    } else if (type === 'fedbus.model.published') {
      // Only the model of a masked round has `privacy`. Weight its noisy mean accuracy by the number of updates.
      const accuracy = data.privacy?.accuracy ?? null;
      if (accuracy !== null) this.#add(data.round, data.updates, data.updates * accuracy);
    }
  }

  #add(round: number, count: number, right: number): void {
    this.scores.set(round, joined(this.scores.get(round), { first: round, last: round, count, right }));
  }

  /** Count the new examples and the corrections of a round, or by default of all. Only a classifier has corrections. */
  counts(round?: number): (readonly [label: string, count: number])[] {
    if (!this.has.user_figures) return [];
    const scores = round === undefined ? [...this.scores.values()] : [this.scores.get(round) ?? EMPTY];
    const { count, right } = scores.reduce(joined, EMPTY);
    const examples = ['new examples', count] as const;
    return this.has.classes ? [examples, ['corrections', count - right]] : [examples];
  }

  /**
   * The scores of neighbouring rounds, joined so that each rests on enough examples. A new pool begins where the
   * operator went back to an earlier model. Only a classifier has scores, because an estimate is neither right nor
   * wrong.
   */
  get pools(): Pool[] {
    if (!this.has.classes) return [];
    const scores = [...this.scores.values()].sort((a, b) => a.first - b.first);
    // A pool needs `POOLED_EXAMPLES` examples, except with masked scores, which count updates instead. If that would
    // give more than `MOST_POOLS` pools, each one grows to an equal share of the total.
    const smallest = this.has.user_figures ? POOLED_EXAMPLES : 0;
    const size = Math.max(smallest, countOf(scores) / MOST_POOLS);
    const starts = [0, ...this.went_back.keys()];
    return starts.flatMap((start, index) => {
      const end = starts[index + 1] ?? Infinity;
      const stretch = scores.filter(({ first }) => start <= first && first < end);
      return pooled(stretch, size);
    });
  }
}

/** Join consecutive scores until their count reaches `size`. A smaller rest joins the pool before it. */
function pooled(scores: readonly Pool[], size: number): Pool[] {
  const pools: Pool[] = [];
  let left = countOf(scores);
  for (const score of scores) {
    const isLastFull = (pools.at(-1)?.count ?? 0) >= size;
    if (isLastFull && left >= size) pools.push(score);
    else pools.push(joined(pools.pop(), score));
    left -= score.count;
  }
  return pools;
}

const countOf = (scores: readonly Pool[]): number => scores.reduce(joined, EMPTY).count;

const EMPTY: Pool = { first: 0, last: 0, count: 0, right: 0 };

const joined = (a: Pool | undefined, b: Pool): Pool =>
  a ? { first: a.first, last: b.last, count: a.count + b.count, right: a.right + b.right } : b;
