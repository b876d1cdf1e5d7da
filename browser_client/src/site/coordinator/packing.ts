/** Turns a site's sums into an upload: as they are, or masked if the run is protected. */
import { sha256Hex } from '../../objects/digest';
import { CHUNK_MS, within } from '../../objects/stalls';
import { NO_DEMANDS, RefusalError, type Terms, whyRefused } from '../../privacy/policy';
import type { Statement, Task, TaskSpec, WholeUpdate } from '../../schemas/generated/protocol';
import { encodedSize } from '../../training/encoding';
import type { Sums } from './learner';

export interface Packed {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly sha256: string;
  readonly attached: Pick<WholeUpdate, 'metrics' | 'seals'>;
}

/** Only protected runs load the libraries for signatures and seals. */
async function loaded<T>(module: Promise<T>): Promise<T> {
  try {
    return await within(CHUNK_MS, module);
  } catch {
    throw new Error('A part of this page could not be downloaded. Check your connection, and reload the page.');
  }
}

/** What the helpers of a task have signed. A plain run has no terms, and no statements. */
export interface Promises {
  readonly terms: Terms | null;
  /** `Learner.admit` compares them with the approved run. */
  readonly statements: readonly Statement[];
}

/** Verify the helpers' statements. Throws RefusalError if they are forged, or cannot protect sums. */
export async function promisesFor(task: Task, spec: TaskSpec): Promise<Promises> {
  if (spec.protection === null) return { terms: null, statements: [] };
  const { termsOfTask, verified } = await loaded(import('../../privacy/statements'));
  const terms = termsOfTask(task, spec, spec.protection);
  if (terms.noise > 0) throw new RefusalError('the helpers promise noise, which cannot hide sums');
  // Node.js has no such property.
  const reason = whyRefused(terms, { ...NO_DEMANDS, isSecure: globalThis.isSecureContext !== false });
  if (reason !== null) throw new RefusalError(reason);
  return { terms, statements: spec.protection.helpers.map(verified) };
}

export const bytesOfSums = ({ sums }: Sums): Uint8Array<ArrayBuffer> =>
  new Uint8Array(sums.buffer, sums.byteOffset, sums.byteLength);

/** The metrics have no times, because these grow with the number of the owner's labels. */
export async function pack(sums: Sums, task: Task, terms: Terms | null): Promise<Packed> {
  const plain = bytesOfSums(sums);
  if (terms === null) {
    const counts = { examples: sums.examples, trained_images: sums.examples, own_examples: true };
    const metrics = { predictions: [], mismatched_images: 0, platform: 'browser' as const, ...counts };
    return { bytes: plain, sha256: await sha256Hex(plain), attached: { metrics } };
  }
  const { maskSums } = await loaded(import('../../privacy/masked_upload'));
  // Zeros follow the sums, in place of the report of accuracy and loss.
  const padded = new Uint8Array(encodedSize('masked', sums.sums.length));
  padded.set(plain);
  const { bytes, metrics, seals } = await maskSums(padded, task, terms.helpers);
  return { bytes, sha256: await sha256Hex(bytes), attached: { metrics, seals } };
}
