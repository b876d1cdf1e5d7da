/**
 * Makes the upload for one task of a protected run.
 *
 * Accuracy and loss are masked with the update, as the "report", and the public metrics are blank.
 */
import { Aes128Gcm, CipherSuite, HkdfSha256, HpkeError } from '@hpke/core';
import { DhkemX25519HkdfSha256 } from '@hpke/dhkem-x25519';
import { bytesOf, fromBase64Url, toBase64Url } from '../schemas/bytes';
import { LARGEST_REPORTED_LOSS } from '../schemas/generated/constants';
import type { Task, UpdateMetrics } from '../schemas/generated/protocol';
import { addMask, type Integers, toIntegers } from './masks';
import { type Helper, RefusalError } from './policy';

const SEED_BYTES = 32;
export const SUITE = new CipherSuite({
  kem: new DhkemX25519HkdfSha256(),
  kdf: new HkdfSha256(),
  aead: new Aes128Gcm(),
});
/** The public metrics of every masked upload. The real ones would reveal something about the user's examples. */
const BLANK: UpdateMetrics = { predictions: [], examples: 1, mismatched_images: 0, trained_images: 0 };

/**
 * The task that a seal is for. `spec` refers to the round's settings. The caller must have checked that its digest is
 * that of the settings with which it has trained, because the seal is bound to this digest.
 */
export type SealedTask = Pick<Task, 'run' | 'round' | 'user' | 'spec'>;

export interface MaskedUpload {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly seals: readonly string[];
  readonly metrics: UpdateMetrics;
}

/** Clip and mask an update with its report. Throws RefusalError for an invalid seal key. */
export async function maskUpdate(
  { delta, metrics }: { readonly delta: Float32Array; readonly metrics: UpdateMetrics },
  clipNorm: number,
  task: SealedTask,
  helpers: readonly Helper[],
): Promise<MaskedUpload> {
  const accuracy = 1 - metrics.mismatched_images / Math.max(1, metrics.examples);
  // `words` are 32-bit integers. The report holds values from 0 to 1, so the loss is a fraction of a fixed maximum.
  const words = toIntegers(delta, clipNorm, accuracy, (metrics.loss_last ?? 0) / LARGEST_REPORTED_LOSS);
  return mask(words, metrics.platform ?? null, task, helpers);
}

/** Mask encoded class sums in place. They are not clipped. Throws RefusalError for an invalid seal key. */
export function maskSums(
  bytes: Uint8Array<ArrayBuffer>,
  task: SealedTask,
  helpers: readonly Helper[],
): Promise<MaskedUpload> {
  return mask(new Uint32Array(bytes.buffer), 'browser', task, helpers);
}

/**
 * Mask integers with new seeds, and seal each seed for its helper.
 *
 * Two uploads must never share a seed, because their difference would have no mask. So the seeds do not leave this
 * function. To send an upload again, send the same bytes and seals.
 */
async function mask(
  words: Integers,
  platform: Required<UpdateMetrics>['platform'],
  task: SealedTask,
  helpers: readonly Helper[],
): Promise<MaskedUpload> {
  const seals: string[] = [];
  for (const helper of helpers) {
    const seed = crypto.getRandomValues(new Uint8Array(SEED_BYTES));
    seals.push(await seal(seed, task, helper));
    await addMask(words, seed);
  }
  return { bytes: new Uint8Array(words.buffer), seals, metrics: { ...BLANK, platform } };
}

/** Return the argument `info` of HPKE. A seal opens only with the same one, so it cannot be used for another task. */
export function sealInfo({ run, round, user, spec }: SealedTask, helper: string): Uint8Array<ArrayBuffer> {
  return new TextEncoder().encode(['fedbus seal 1', run, round, user, helper, spec.sha256].join('\n'));
}

/** Encrypt a seed for a helper. The result is HPKE's encapsulated key followed by the ciphertext, in base64url. */
async function seal(seed: Uint8Array<ArrayBuffer>, task: SealedTask, { name, sealKey }: Helper): Promise<string> {
  try {
    const recipientPublicKey = await SUITE.kem.deserializePublicKey(fromBase64Url(sealKey));
    const { enc, ct } = await SUITE.seal({ recipientPublicKey, info: sealInfo(task, name) }, seed);
    return toBase64Url(bytesOf([new Uint8Array(enc), new Uint8Array(ct)]));
  } catch (error) {
    if (!(error instanceof HpkeError)) throw error;
    throw new RefusalError(`the seal key of the helper ${name} is invalid`);
  }
}
