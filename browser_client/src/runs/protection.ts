/** Records the helpers of a protected run, and the terms that they have signed. */
import { CheckError, parseJson } from '../schemas/checks';
import { Statement } from '../schemas/generated/protocol';
import type { DataOf } from './entry';

export interface Protection {
  /** The public key of each helper, by name. It is null until the helper has joined. */
  readonly helpers: Map<string, string | null>;
  /** The fewest users whose sum the helpers unmask. */
  readonly min_users: number;
  /** The statement of the first helper that has joined. The gateway has checked that all have the run's terms. */
  terms: Statement | null;
  /** Whether the run continues another one. */
  readonly isFork: boolean;
}

/** Return the helpers and limits of a run that has started, or null for a plain run. */
export function newProtection({ config, forked_from }: DataOf<'fedbus.run.started'>): Protection | null {
  if (!config.protection) return null;
  return {
    helpers: new Map(config.protection.helpers.map((name) => [name, null])),
    min_users: config.protection.min_users,
    terms: null,
    isFork: forked_from !== null,
  };
}

/** Note the key and the statement of a helper that the run waits for. */
export function joinHelper(protection: Protection | null, { helper, signed }: DataOf<'fedbus.helper.joined'>): void {
  // Only null means that the helper is awaited. An unknown one gives undefined, and one that has joined has a key.
  if (protection?.helpers.get(helper) !== null) return;
  protection.helpers.set(helper, signed.key);
  try {
    protection.terms ??= parseJson(signed.statement, Statement, 'statement');
  } catch (error) {
    // Without a statement that it can read, the page shows no noise and no ε.
    if (!(error instanceof CheckError)) throw error;
  }
}
