/** Finds out before any work whether this browser has what a site needs. */
import { StorageError } from '../storage/errors';

const NO_WEBASSEMBLY =
  'This browser has WebAssembly switched off, as in Lockdown Mode. Allow it for this page, or use another browser.';
const TOO_OLD = 'This browser is too old. Update it, or open the link in a current Chrome, Edge, Firefox or Safari.';
const NEEDED = ['Worker', 'OffscreenCanvas', 'createImageBitmap', 'LockManager'];

/** Return the reason why this browser cannot be a site, or null. */
export function obstacleOfBrowser(): string | null {
  if (!isSecureContext) return new StorageError('insecure').message;
  if (!('WebAssembly' in globalThis)) return NO_WEBASSEMBLY;
  return NEEDED.every((name) => name in globalThis) ? null : TOO_OLD;
}
