/** Decides whether the tab trains a task, and whether it uses the person's own examples for it. */
import { claimRound } from '../privacy/own_rounds';
import {
  isSameTerms,
  NO_DEMANDS,
  type Policy,
  RefusalError,
  type Terms,
  whyRefused,
  whyTooWeak,
} from '../privacy/policy';
import type { Task, TaskSpec } from '../schemas/generated/protocol';
import type { OwnExamples } from './own_examples';
import { type Packing, packingOf } from './packing';

export class Admission {
  policy: Policy = NO_DEMANDS;
  /** The examples to train on in a place, or instead of one user's examples in each round. */
  own: OwnExamples | null = null;
  /** The rounds of plain runs that have already trained on the person's examples. */
  readonly #plainRounds = new Set<string>();

  /** `onOwnUnused` receives the reason why the person's examples are not used for their run any more. */
  constructor(
    private readonly onOwnUnused: (reason: string) => void,
    private readonly claim = claimRound,
  ) {}

  /** Return how to pack the task's update. Throws RefusalError if the tab must not train the task. */
  async admit(task: Task, spec: TaskSpec): Promise<Packing> {
    const packing = await packingOf(task, spec);
    this.check(packing.terms);
    return packing;
  }

  /** Throw RefusalError if the terms do not meet the current policy. */
  check(terms: Terms | null): void {
    const reason = whyRefused(terms, this.policy);
    if (reason !== null) throw new RefusalError(reason);
  }

  /**
   * Return the person's examples if this task may use them, and count that. With null, the tab trains on the user's
   * examples as any other tab does, so the gateway does not learn the reason. Throws for a place that they cannot fill.
   */
  async ownFor(task: Task, spec: TaskSpec, terms: Terms | null): Promise<OwnExamples | null> {
    const { own } = this;
    const isPlace = task.shard === null;
    if (own === null || !(own.run === task.run || (own.run === null && isPlace))) {
      if (isPlace) throw new RefusalError('this device has no examples for it');
      return null;
    }
    const answer = await this.#mayUse(own, task, spec, terms);
    if (answer === true) return own;
    if (isPlace) throw answer ? new RefusalError(answer) : new Error('this browser has already trained in this round');
    if (answer) this.onOwnUnused(answer);
    return null;
  }

  /** Return whether this round may use the examples, or the reason why no round may. */
  async #mayUse(
    own: OwnExamples,
    { run, round, shard }: Task,
    spec: TaskSpec,
    terms: Terms | null,
  ): Promise<boolean | string> {
    if (!isSameTerms(own.terms, terms)) return 'the run has other terms than those that you agreed to';
    const asksForSums = spec.sums > 0;
    if (asksForSums !== (own.sendsClassSums ?? false)) {
      return `the run asks for ${asksForSums ? 'class sums' : 'training'}, and you have not agreed to that`;
    }
    if (own.isPublic && (spec.has_control || spec.personal.length > 0 || spec.ditto > 0)) {
      return "they would shape a user's personal model or correction, which other visitors can download";
    }
    if (terms === null) {
      // The server counts one update of a visitor in each round, so a lost place can be trained again.
      if (shard === null) return true;
      if (this.#plainRounds.has(`${run}/${round}`) || own.usedRounds?.includes(round)) return false;
      this.#plainRounds.add(`${run}/${round}`);
      return true;
    }
    const weakness = whyTooWeak(terms, asksForSums);
    if (weakness !== null) return weakness;
    // There is no budget to spend. The page sees to it that each answer counts once.
    if (asksForSums) return true;
    const claim = await this.claim(round, terms).catch(() => null);
    if (claim === null) return 'this browser cannot store how often they were used';
    if (claim === 'spent') return "this device has taken part as often as the run's terms allow";
    return claim === 'granted';
  }
}
