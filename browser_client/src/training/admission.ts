/**
 * Holds each task to what the person at this browser has agreed to. `TaskRunner` asks here before it trains.
 *
 * The run's terms of protection, which are null for a plain run, must meet the person's policy. Their own examples need
 * more: the very terms that they were given for. A task without examples from the server is a visitor's "place", which
 * only own examples can fill. In any other task, own examples would replace those of a simulated user.
 */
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

/** Whether a task may use the person's examples. After `refused`, no later round of the run may either. */
type Permission =
  | { readonly state: 'granted' }
  | { readonly state: 'not in this round' }
  | { readonly state: 'refused'; readonly reason: string };

const GRANTED: Permission = { state: 'granted' };
const NOT_IN_THIS_ROUND: Permission = { state: 'not in this round' };
const refused = (reason: string): Permission => ({ state: 'refused', reason });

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
    const isForThisTask = own?.run === null ? isPlace : own?.run === task.run;
    if (own === null || !isForThisTask) {
      if (isPlace) throw new RefusalError('this device has no examples for it');
      return null;
    }
    const permission = await this.#permission(own, task, spec, terms);
    switch (permission.state) {
      case 'granted':
        return own;
      case 'not in this round':
        if (isPlace) throw new Error('this browser has already trained in this round');
        return null;
      case 'refused':
        if (isPlace) throw new RefusalError(permission.reason);
        this.onOwnUnused(permission.reason);
        return null;
    }
  }

  async #permission(own: OwnExamples, task: Task, spec: TaskSpec, terms: Terms | null): Promise<Permission> {
    if (!isSameTerms(own.terms, terms)) return refused('the run has other terms than those that you agreed to');
    const asksForSums = spec.sums > 0;
    if (asksForSums !== (own.sendsClassSums ?? false)) {
      return refused(`the run asks for ${asksForSums ? 'class sums' : 'training'}, and you have not agreed to that`);
    }
    const keepsUserState = spec.has_control || spec.personal.length > 0 || spec.ditto > 0;
    if (own.isPublic && keepsUserState) {
      return refused("they would shape a user's personal model or correction, which other visitors can download");
    }
    if (terms === null) return this.#claimPlainRound(own, task);

    const weakness = whyTooWeak(terms, asksForSums);
    if (weakness !== null) return refused(weakness);
    // There is no budget to spend. The page sees to it that each answer counts once.
    if (asksForSums) return GRANTED;
    const claim = await this.claim(task.round, terms).catch(() => null);
    if (claim === null) return refused('this browser cannot store how often they were used');
    if (claim === 'spent') return refused("this device has taken part as often as the run's terms allow");
    return claim === 'granted' ? GRANTED : NOT_IN_THIS_ROUND;
  }

  #claimPlainRound(own: OwnExamples, { run, round, shard }: Task): Permission {
    // The server counts one update of a visitor in each round, so a lost place can be trained again.
    if (shard === null) return GRANTED;
    const key = `${run}/${round}`;
    if (this.#plainRounds.has(key) || own.usedRounds?.includes(round)) return NOT_IN_THIS_ROUND;
    this.#plainRounds.add(key);
    return GRANTED;
  }
}
