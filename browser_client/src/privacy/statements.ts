/**
 * Verifies the terms of a protected run before a client trains for it, as agents/core/privacy/client_rules.py does.
 *
 * The server only relays the helpers' statements, and the client does not trust it.
 */
import { ed25519 } from '@noble/curves/ed25519.js';
import { fromBase64Url } from '../schemas/bytes';
import { MAX_CLIP_NORM, MIN_CLIP_NORM } from '../schemas/generated/constants';
import type { SignedStatement, Statement, Task, TaskProtection, TaskSpec } from '../schemas/generated/protocol';
import { readStatement, termsOf } from './offer';
import { RefusalError, type Terms } from './policy';

/** Precedes the signed text, so that a signature for another purpose cannot pass as that of a statement. */
const SIGNED_PREFIX = 'fedbus helper 1\n';

/** Verify that `key` has signed the statement, and only then parse it. Throws RefusalError. */
export function verified({ key, statement, signature }: SignedStatement): Statement {
  const message = new TextEncoder().encode(SIGNED_PREFIX + statement);
  // Without `zip215`, the stricter rules of RFC 8032 apply.
  if (!ed25519.verify(fromBase64Url(signature), message, fromBase64Url(key), { zip215: false })) {
    throw new RefusalError("the signature of a helper's statement is wrong");
  }
  return readStatement({ statement });
}

/** Return the terms that all helpers have signed for a run. Throws RefusalError if they have not. */
export const verifiedTerms = (run: string, signed: readonly SignedStatement[]): Terms => termsOf(run, signed, verified);

/** Return the terms of a protected task. Throws RefusalError if the task does not fit them. */
export function termsOfTask(
  task: Pick<Task, 'run' | 'round'>,
  spec: TaskSpec,
  { config, clip_norm, helpers }: TaskProtection,
): Terms {
  const terms = verifiedTerms(task.run, helpers);
  // `config` is the digest of the run's settings.
  if (terms.config !== config) throw new RefusalError("the helpers' statements are for another run");
  if (spec.run !== task.run || spec.round !== task.round) {
    throw new RefusalError("the task's settings are those of another round");
  }
  // SCAFFOLD's control variates, personal layers and Ditto all make the client upload a state of its user.
  const asksForState = spec.has_control || spec.personal.length > 0 || spec.ditto > 0;
  if (asksForState) {
    throw new RefusalError("the run asks for the user's state, which no mask would hide");
  }
  if (clip_norm < MIN_CLIP_NORM || clip_norm > MAX_CLIP_NORM) {
    throw new RefusalError(`the largest norm of an update is not between ${MIN_CLIP_NORM} and ${MAX_CLIP_NORM}`);
  }
  return terms;
}
