/**
 * Decides whether a client takes part in a run, by comparing the run's `Terms` with the client's `Policy`.
 *
 * Only all helpers together can unmask a sum, and each signs the terms under which it does so. The client therefore
 * need not trust the gateway.
 */
import { DEFAULT_MIN_USERS, DEFAULT_NOISE, OWN_HELPER } from '../schemas/generated/constants';
import type { Statement } from '../schemas/generated/protocol';

export interface Helper {
  readonly name: string;
  /** The Ed25519 key with which it signs. It is the same in all runs. */
  readonly key: string;
  /** Its X25519 key for the seals of this run. */
  readonly sealKey: string;
}

/** What all helpers of a run have signed. Functions take null for the terms of a plain run. */
export interface Terms extends Omit<Statement, 'helper' | 'seal_key'> {
  /** In the order of the seals. */
  readonly helpers: readonly Helper[];
}

/** Public keys by the name of their helper. */
export type Keys = ReadonlyMap<string, string>;

/** What a client demands of a run. Each of the first four demands also rules out plain runs. */
export interface Policy {
  readonly requiresProtection: boolean;
  /** Helpers that every run must have. Further ones do no harm, because one honest helper is enough. */
  readonly pins: Keys;
  /** The smallest noise multiplier, and the smallest number of users in a sum. */
  readonly minNoise: number;
  readonly minUsers: number;
  /** The keys that helpers had in earlier runs. */
  readonly known: Keys;
  /** True in a secure context. Elsewhere, anybody on the network can change the client's code. */
  readonly isSecure: boolean;
}

export const NO_DEMANDS: Policy = {
  requiresProtection: false,
  pins: new Map(),
  minNoise: 0,
  minUsers: 0,
  known: new Map(),
  isSecure: true,
};

/** A run does not meet the client's policy, or the statement of a helper is invalid. */
export class RefusalError extends Error {
  override readonly name = 'RefusalError';
}

/** Return why a client with this policy does not train for a run, or null if it does. */
export function whyRefused(terms: Terms | null, policy: Policy): string | null {
  const { minNoise, minUsers } = policy;
  if (terms === null) {
    const isDemanded = policy.requiresProtection || policy.pins.size > 0 || minNoise > 0 || minUsers > 0;
    return isDemanded ? 'the run has no secure aggregation, and this tab requires it' : null;
  }
  if (!policy.isSecure) return 'the page was loaded without HTTPS, so anybody on the network could have changed it';
  for (const [pinned, key] of policy.pins) {
    const helper = terms.helpers.find(({ name }) => name === pinned);
    if (helper === undefined) return `the run does not have the helper ${pinned}, which this tab requires`;
    if (helper.key !== key) return `the helper ${pinned} does not have the pinned key`;
  }
  if (terms.noise < minNoise) return `the run has the noise ${terms.noise}, and at least ${minNoise} is required`;
  if (terms.min_users < minUsers) {
    return `the run reveals sums of ${terms.min_users} updates, and at least ${minUsers} are required`;
  }
  const [changed] = withChangedKeys(terms, policy.known);
  return changed === undefined ? null : `the helper ${changed.name} has another key than before`;
}

/** Return the helpers that the server's operator does not run. Only they can protect anybody from the operator. */
export const outsideHelpers = ({ helpers }: Terms): readonly Helper[] =>
  helpers.filter(({ name }) => name !== OWN_HELPER);

/** Return the outside helpers whose name is known with another key. */
export const withChangedKeys = (terms: Terms, known: Keys): readonly Helper[] =>
  outsideHelpers(terms).filter(({ name, key }) => known.has(name) && known.get(name) !== key);

/**
 * Return why a protected run is too weak for a person's own examples, or null. Runs below the default noise and number
 * of users are meant for simulations.
 *
 * No noise is required if the client sends class sums. Noise would drown the few examples of a round, and each example
 * enters only one sum.
 */
export function whyTooWeak(terms: Terms, sendsClassSums = false): string | null {
  const minNoise = sendsClassSums ? 0 : DEFAULT_NOISE;
  return whyRefused(terms, { ...NO_DEMANDS, minNoise, minUsers: DEFAULT_MIN_USERS });
}

/** Return whether two runs have the same terms and the same helpers, in any order. */
export function isSameTerms(first: Terms | null, second: Terms | null): boolean {
  const asText = (terms: Terms | null): string => {
    if (terms === null) return '';
    const helpers = terms.helpers.map((helper) => JSON.stringify(helper)).sort();
    return JSON.stringify({ ...terms, helpers });
  };
  return asText(first) === asText(second);
}
