/**
 * Reads the terms of a run from the statements of its helpers.
 *
 * The caller passes `read` to choose whether signatures are verified, because that needs much more code
 * (statements.ts).
 */
import { CheckError, parseJson } from '../schemas/checks';
import type { RunLine } from '../schemas/generated/gateway';
import { type SignedStatement, Statement } from '../schemas/generated/protocol';
import { type Helper, RefusalError, type Terms } from './policy';

/**
 * The terms on which a client can join a run, or why there are none. `awaiting` names the helpers that have not signed
 * yet. `terms` is null for a plain run.
 */
export type Offer =
  | { readonly state: 'no run' }
  | { readonly state: 'awaiting'; readonly helpers: readonly string[] }
  | { readonly state: 'invalid'; readonly reason: string }
  | { readonly state: 'open'; readonly terms: Terms | null };

/** Return the contents of a statement. Throws RefusalError. */
type Read = (signed: SignedStatement) => Statement;

/** Parse a statement without verifying it. Throws RefusalError. */
export function readStatement({ statement }: Pick<SignedStatement, 'statement'>): Statement {
  try {
    return parseJson(statement, Statement, 'statement');
  } catch (error) {
    if (!(error instanceof CheckError)) throw error;
    throw new RefusalError(`a helper's statement is malformed: ${error.message}`);
  }
}

/** Return the terms that all helpers state for a run. Throws RefusalError if they do not agree. */
export function termsOf(run: string, signed: readonly SignedStatement[], read: Read): Terms {
  const helpers: Helper[] = [];
  let agreed: Omit<Terms, 'helpers'> | null = null;
  for (const statement of signed) {
    // Statements may differ only in the helper's name, and in its key for seals.
    const { helper: name, seal_key: sealKey, ...promised } = read(statement);
    if (promised.run !== run) throw new RefusalError(`the statement of the helper ${name} is for another run`);
    if (helpers.some((helper) => helper.name === name)) throw new RefusalError(`the helper ${name} is named twice`);
    agreed ??= promised;
    // Parsing has put the fields into the schema's order, so equal terms give the same JSON.
    if (JSON.stringify(promised) !== JSON.stringify(agreed)) {
      throw new RefusalError(`the helpers ${helpers[0]!.name} and ${name} promise different things`);
    }
    helpers.push({ name, key: statement.key, sealKey });
  }
  if (agreed === null) throw new RefusalError('the run has no helper');
  return { ...agreed, helpers };
}

/**
 * Return the offer of an unfinished run. `helpers` maps each helper to its statement, or to null until it has signed.
 * It is null itself for a plain run.
 */
export function offerOf({ run, helpers }: Pick<RunLine, 'run' | 'helpers'>, read: Read): Offer {
  if (helpers === null) return { state: 'open', terms: null };
  const awaited = Object.keys(helpers).filter((name) => helpers[name] === null);
  if (awaited.length > 0) return { state: 'awaiting', helpers: awaited };
  const signed = Object.values(helpers).flatMap((statement) => statement ?? []);
  try {
    return { state: 'open', terms: termsOf(run, signed, read) };
  } catch (error) {
    if (!(error instanceof RefusalError)) throw error;
    return { state: 'invalid', reason: error.message };
  }
}
