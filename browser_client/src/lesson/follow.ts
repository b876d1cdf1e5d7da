/**
 * Follows the state of a lesson by long polling, which needs no connection that a locked phone could lose.
 *
 * A view's tag changes with the view. The server answers when the tag differs from the one in the request, or after
 * `POLL_S` seconds.
 */
import { GatewayError, readResponse } from '../gateway/responses';
import { REFUSAL_CODES } from '../gateway/api';
import { authorizedFetch, sleep } from '../objects/requests';
import type { Check } from '../schemas/checks';
import { POLL_S } from '../schemas/generated/lesson';

/** Milliseconds until a request fails. Downloads of thirty phones can delay a response by some seconds. */
const TIMEOUT_MS = 1000 * (POLL_S + 8);
const RETRY_MS = 500;

/**
 * Call `onView` with the view at `path` whenever it changes, and with the first one after a failure. `onError` gets each
 * failure. The requests go on until `stop` is aborted, or the lesson refuses the token (code `token` or `role`).
 */
export async function follow<View extends { readonly tag: string }>(
  path: string,
  token: string,
  check: Check<View>,
  handlers: { readonly onView: (view: View) => void; readonly onError: (error: GatewayError) => void },
  stop?: AbortSignal,
): Promise<void> {
  const fetchFrom = authorizedFetch(token);
  let tag = '';
  while (!stop?.aborted) {
    try {
      const request = (): Promise<Response> =>
        fetchFrom(`${path}?after=${tag}`, { cache: 'no-store', signal: AbortSignal.timeout(TIMEOUT_MS) });
      const view = await readResponse(request, check, path);
      if (view.tag !== tag && !stop?.aborted) handlers.onView(view);
      tag = view.tag;
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      handlers.onError(error);
      if (REFUSAL_CODES.includes(error.code)) return;
      // No view has the empty tag, so the next response comes at once and reaches `onView` even if nothing has changed.
      tag = '';
      await sleep(RETRY_MS);
    }
  }
}
