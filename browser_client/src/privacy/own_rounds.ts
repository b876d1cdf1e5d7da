/**
 * Limits how often a person's own examples count in a run with differential privacy, so that its ε holds for them.
 *
 * The run's terms allow each user `max_participations` rounds. The helpers enforce that by user name. But a device
 * trains on the same examples in tasks of many users, so it has to count its rounds itself.
 *
 * The rounds are stored in IndexedDB, whose transactions take turns across tabs. With localStorage, two tabs could both
 * read an old value and exceed the limit.
 */
import { inStore, resultOf } from '../objects/database';
import type { Terms } from './policy';

const DATABASE = 'fedbus-own-rounds';
const ROUNDS = 'rounds';

/** `spent` is final for the run. After `too_close`, a later round may be granted. */
export type Claim = 'granted' | 'too_close' | 'spent';

/**
 * Decide whether own examples may be used in a round, after they were used in others. No two of their updates may end up
 * in one sum, and an update can count up to `max_staleness` rounds after that of its task.
 */
export function decideClaim(used: readonly number[], round: number, terms: Terms): Claim {
  if (used.length >= terms.max_participations) return 'spent';
  const isTooClose = used.some((other) => Math.abs(other - round) <= terms.max_staleness);
  return isTooClose ? 'too_close' : 'granted';
}

/** Decide on a round, and record it on the disk if it is granted. Rejects if the browser cannot store it. */
export function claimRound(round: number, terms: Terms): Promise<Claim> {
  return inStore(DATABASE, ROUNDS, async (rounds) => {
    const used = await read(rounds, terms);
    const claim = decideClaim(used, round, terms);
    if (claim === 'granted') rounds.put([...used, round], keyOf(terms));
    return claim;
  });
}

/** Return the rounds that were granted. Rejects if the browser has no storage. */
export const usedRounds = (terms: Terms): Promise<number[]> =>
  inStore(DATABASE, ROUNDS, (rounds) => read(rounds, terms));

/** Identify a run by its helpers' encryption keys. Unlike the run's name, they are never reused by a later run. */
const keyOf = ({ helpers }: Terms): string[] => helpers.map(({ sealKey }) => sealKey).sort();

const read = async (rounds: IDBObjectStore, terms: Terms): Promise<number[]> =>
  (await resultOf<number[] | undefined>(rounds.get(keyOf(terms)))) ?? [];
