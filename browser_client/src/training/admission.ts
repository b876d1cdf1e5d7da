/**
 * Holds each task to what the person at this browser has agreed to.
 *
 * A run's terms must meet the policy. Own examples are used only under exactly the terms that the person agreed to.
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
    /** Decides whether a round of a masked run may use own examples, and records it if so. Tests replace it. */
    private readonly claim = claimRound,
  ) {}

  /**
   * Return the run's terms, and how to encode or mask the update. Throws RefusalError if the terms are unacceptable.
   */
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
   * Return the person's examples if this task may use them, and record the round as used. After null, the tab trains on
   * the simulated user's examples as any other tab does, so the gateway does not learn the reason. A place has no such
   * examples to fall back on, so the method throws instead.
   */
  async ownFor(task: Task, spec: TaskSpec, terms: Terms | null): Promise<OwnExamples | null> {
    const { own } = this;
    const isPlace = task.shard === null;
    // Examples that name no run are meant for the places of any run.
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
        // This fails only the task. A RefusalError would refuse the whole run.
        if (isPlace) throw new Error('this browser has already trained in this round');
        return null;
      case 'refused':
        if (isPlace) throw new RefusalError(permission.reason);
        this.onOwnUnused(permission.reason);
        return null;
    }
  }

  /** Decide whether a task may use own examples. Granting that also records the round, where rounds are limited. */
  async #permission(own: OwnExamples, task: Task, spec: TaskSpec, terms: Terms | null): Promise<Permission> {
    if (!isSameTerms(own.terms, terms)) return refused('the run has other terms than those that you agreed to');
    // Class sums need their own consent.
    const asksForSums = spec.sums > 0;
    if (asksForSums !== (own.sendsClassSums ?? false)) {
      return refused(`the run asks for ${asksForSums ? 'class sums' : 'training'}, and you have not agreed to that`);
    }
    // The server stores user states. If the token is public, strangers could download them.
    const keepsUserState = spec.has_control || spec.personal.length > 0 || spec.ditto > 0;
    if (own.isPublic && keepsUserState) {
      return refused("they would shape a user's personal model or correction, which other visitors can download");
    }
    if (terms === null) return this.#claimPlainRound(own, task);

    // Own examples need a minimum of noise and of users in a sum, even if the policy demands none.
    const weakness = whyTooWeak(terms, asksForSums);
    if (weakness !== null) return refused(weakness);
    // Class sums have no noise, and so no privacy budget. The page makes sure that each example enters only one sum.
    if (asksForSums) return GRANTED;
    // The run's ε holds for a limited number of rounds, which `claim` counts on the disk for all tabs of this browser.
    const claim = await this.claim(task.round, terms).catch(() => null);
    if (claim === null) return refused('this browser cannot store how often they were used');
    if (claim === 'spent') return refused("this device has taken part as often as the run's terms allow");
    return claim === 'granted' ? GRANTED : NOT_IN_THIS_ROUND;
  }

  /** Allow own examples to replace only one simulated user in each round of a plain run. */
  #claimPlainRound(own: OwnExamples, { run, round, shard }: Task): Permission {
    // A place needs no limit, because the server itself counts only one update of a visitor in each round.
    if (shard === null) return GRANTED;
    const key = `${run}/${round}`;
    // `usedRounds` lists the rounds in which earlier workers of this page have used the examples.
    if (this.#plainRounds.has(key) || own.usedRounds?.includes(round)) return NOT_IN_THIS_ROUND;
    this.#plainRounds.add(key);
    return GRANTED;
  }
}
