/** Decides with how many threads a tab may train. `TunedTrainer` measures these counts, and takes one of them. */

/** Thread counts in the order in which they are measured. The first is used if there is no time to measure others. */
const THREADS = [2, 1, 4];

/**
 * Return the thread counts to choose from, or only the requested one. Without a request, more than two threads are used
 * only if half of the processors stay free.
 */
export function threadCounts(
  requested: string | number | null,
  device: { readonly isolated: boolean; readonly processors: number },
): readonly number[] {
  // Threads share memory, which browsers allow only in a cross-origin isolated page.
  const processors = device.isolated ? Math.max(1, device.processors) : 1;
  if (requested === null) {
    const most = Math.min(processors, Math.max(2, processors / 2));
    return THREADS.filter((threads) => threads <= most);
  }
  const threads = Math.floor(Number(requested));
  // A request that is no number gives NaN, and so one thread.
  return [threads >= 1 ? Math.min(threads, processors) : 1];
}
