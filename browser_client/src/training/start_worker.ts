/** Starts workers that fire `error` if the download of their script stalls, as they do if it fails. */
import { scriptLoaded } from '../objects/stalls';

/** The message with which a worker's script says that it has arrived. The worker's creator does not receive it. */
export const LOADED = 'loaded';
/** The message of the event `error` after a stall. */
export const STALLED = 'its script stalled, so it did not load';

/** Start the module at `url`. `entry` can be another script that imports it. */
export function startWorker(url: string, name: string, entry = url): Worker {
  let stopWatching: () => void;
  const loading = new Promise<void>((resolve) => (stopWatching = resolve));
  // The class is defined here, because server-side rendering has no `Worker`.
  class WatchedWorker extends Worker {
    override terminate(): void {
      stopWatching();
      super.terminate();
    }
  }
  const worker = new WatchedWorker(entry, { type: 'module', name });
  worker.addEventListener('error', () => stopWatching());
  worker.addEventListener('message', (event) => {
    stopWatching();
    if (event.data === LOADED) event.stopImmediatePropagation();
  });
  scriptLoaded(url, loading).catch(() => {
    worker.dispatchEvent(new ErrorEvent('error', { message: STALLED }));
    worker.terminate();
  });
  return worker;
}
