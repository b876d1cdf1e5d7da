/** Works on a few files at a time, so that reading and encoding overlap while few photos are in memory. */
import { BATCH } from './encoder';

/** Two batches are with the encoder, while a third is being read. */
const LANES = 3 * BATCH;

/**
 * Call `work` for each item. An abort or the first error ends this at once, without waiting for the other calls. These
 * see it from the signal that they get.
 */
export async function inLanes<T>(
  items: readonly T[],
  signal: AbortSignal | undefined,
  work: (item: T, stop: AbortSignal) => Promise<void>,
): Promise<void> {
  if (signal?.aborted) return;
  const stop = new AbortController();
  let next = 0;
  const lane = async (): Promise<void> => {
    while (next < items.length && !stop.signal.aborted) await work(items[next++]!, stop.signal);
  };
  const aborted = new Promise((resolve) => signal?.addEventListener('abort', resolve, { signal: stop.signal }));
  try {
    await Promise.race([Promise.all(Array.from({ length: LANES }, lane)), aborted]);
  } finally {
    stop.abort();
  }
}
