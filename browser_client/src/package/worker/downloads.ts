/**
 * Downloads the files of a model from a static web server, with errors that tell a missing file from a lost connection.
 */
import { isWebPage } from '../../objects/requests';
import { receive } from '../../objects/stalls';
import { ObjectError } from '../../objects/store';
import type { Progress } from '../api';
import { InputError } from './problems';

/** 2 GiB. Browsers allocate no larger array, and a ZIP file is read as a whole. */
export const MAX_FILE_BYTES = 2 ** 31 - 1;

type Bytes = Uint8Array<ArrayBuffer>;

/** Download a file whose digest is not known. Throws InputError. */
export async function download(url: string, onProgress: (bytes: Progress) => void = () => undefined): Promise<Blob> {
  const onBytes = (loaded: number, { ok, headers }: Response): void => {
    // The size is 0 without the header, and too small for a compressed response. Progress is reported only below it.
    const size = Number(headers.get('content-length'));
    if (Math.max(size, loaded) > MAX_FILE_BYTES) throw new InputError('model_too_large', `${url} is larger than 2 GiB`);
    if (ok && loaded < size) onProgress({ loaded, total: size });
  };
  const request = (signal: AbortSignal): Promise<Response> => fetch(url, { cache: 'no-cache', signal });
  const response = await receive(request, { onBytes }).catch((error: unknown) => {
    throw error instanceof InputError ? error : new InputError('object_unreachable', `${url} did not load`);
  });
  const { ok, status } = response;
  if (status >= 500) throw new InputError('object_unreachable', `${url} did not load (status ${status})`, 'Try again.');
  if (!ok) throw new InputError('object_missing', `${url} is missing (status ${status})`);
  const file = await response.blob();
  // A server may also give a real file the type of a web page, so the content must begin like HTML, too.
  if (isWebPage(response) && /^\s*</.test(await file.slice(0, 100).text())) {
    throw new InputError('object_missing', `${url} is missing (the server sends a web page instead)`);
  }
  onProgress({ loaded: file.size, total: file.size });
  return file;
}

/**
 * Fetch a file of `size` bytes for an ObjectStore. The store treats a short response as a lost connection and tries
 * again, which is futile if the server has a different file. So if a complete response (status 200) has another length,
 * reading its body throws ObjectError, which the store does not retry.
 */
export async function fetchWhole(url: string, init: RequestInit | undefined, size: number): Promise<Response> {
  const response = await fetch(url, init);
  if (response.status !== 200 || response.body === null) return response;
  let loaded = 0;
  const failIf = (isWrong: boolean): void => {
    if (isWrong) throw new ObjectError(isWebPage(response) ? 'object_missing' : 'object_corrupt', url);
  };
  const counted = new TransformStream<Bytes, Bytes>({
    transform(part, next) {
      loaded += part.length;
      failIf(loaded > size);
      next.enqueue(part);
    },
    flush: () => failIf(loaded < size),
  });
  return new Response(response.body.pipeThrough(counted));
}
