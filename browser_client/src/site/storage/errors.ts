/** The ways in which a site's storage fails, in words for its owner. */
import { isLaterDatabase } from '../../objects/database';

const MESSAGES = {
  full: "The browser's storage is full. Free some space on this device, and try again.",
  cleared: 'The browser has deleted the photos and labels of this site. Reload the page, and choose the photos again.',
  taken: 'This site is now open in another tab.',
  closed: 'This tab has closed the site. Reload the page.',
  later:
    'A later version of fedbus has stored this site, and this page cannot read it. Nothing was changed. ' +
    'Reload the page, or ask the coordinator to upgrade fedbus.',
  insecure: 'This page needs an address that begins with https. Ask the coordinator for such a link.',
  blocked: 'The browser does not let this page store anything. Allow site data for this address, and reload the page.',
  failed: "The browser's storage has failed. Reload the page.",
};

export type StorageErrorCode = keyof typeof MESSAGES;

/** The message follows from the code, so a worker needs to pass on only that. */
export class StorageError extends Error {
  override readonly name = 'StorageError';
  constructor(
    readonly code: StorageErrorCode,
    cause?: unknown,
  ) {
    const reason = code === 'failed' && cause instanceof Error ? ` The reason: ${cause.message}` : '';
    super(MESSAGES[code] + reason, { cause });
  }
}

export function storageErrorOf(error: unknown): StorageError {
  if (error instanceof StorageError) return error;
  if (isLaterDatabase(error)) return new StorageError('later', error);
  const name = (error as Error | null)?.name;
  if (name === 'QuotaExceededError') return new StorageError('full', error);
  return new StorageError(name === 'SecurityError' ? 'blocked' : 'failed', error);
}
