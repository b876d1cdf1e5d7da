/** Repeats the requests of `<fedbus-client>` while the gateway is down, with growing pauses. */
import type { Client } from '../client';

/** Milliseconds between two attempts. They double up to the limit. */
const FIRST_PAUSE_MS = 1_000;
const MAX_PAUSE_MS = 15_000;

/**
 * Return whether an error's code suggests that the server is down or still starting: no connection, an HTTP status 5xx,
 * or no access to the local network. `Object` makes the lookup safe for any thrown value.
 */
export const isOutage = (error: unknown): boolean => /unreachable|^status_5|^local_network$/.test(Object(error).code);

/** Wait before the next attempt. A hidden page waits until it is shown, because it gets no animation frames. */
export function pauseAfter(failures: number): Promise<unknown> {
  const pause = Math.min(MAX_PAUSE_MS, FIRST_PAUSE_MS * 2 ** failures);
  return new Promise((resolve) => setTimeout(() => requestAnimationFrame(resolve), pause));
}

/** Repeat `work` until the server answers or `signal` aborts. `onOutage` is called after the first failure. */
export async function despiteOutage<T>(
  work: () => Promise<T>,
  onOutage: (error: unknown) => void,
  signal: AbortSignal,
): Promise<T> {
  for (let failures = 0; ; failures += 1) {
    try {
      return await work();
    } catch (error) {
      if (!isOutage(error)) throw error;
      if (failures === 0) onOutage(error);
    }
    await pauseAfter(failures);
    signal.throwIfAborted();
  }
}

/** Start a client again whenever it has failed because the server is down. */
export function restartAfterOutages(client: Client, signal: AbortSignal): void {
  const isDown = (): boolean => client.state.phase === 'failed' && isOutage(client.state.error);
  let failures = 0;
  let isPausing = false;
  client.subscribe(async () => {
    if (isPausing || !isDown()) return;
    isPausing = true;
    await pauseAfter(failures);
    failures += 1;
    isPausing = false;
    if (isDown() && !signal.aborted) client.start();
  });
}
