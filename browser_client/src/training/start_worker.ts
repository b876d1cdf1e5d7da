/**
 * Starts workers and watches them. They fire `error` if the download of their script stalls, as they do if it fails,
 * and their busy engines are noted in case the page crashes.
 */
import { scriptLoaded } from '../objects/stalls';
import type { BusyEngine } from './busy_engine';
import { noteEngine } from './crashes';
import { NOT_LOADED } from './fault';

/** The message with which a worker's script says that it has arrived. The worker's creator does not receive it. */
export const LOADED = 'loaded';
/** The message of the event `error` after a stall. */
export const STALLED = `its script stalled, so it ${NOT_LOADED}`;

/** Start the module at `url`. `entry` can be another script that imports it. */
export function startWorker(url: string, name: string, entry = url): Worker {
  let stopWatching: () => void;
  let hasEnded = false;
  const loading = new Promise<void>((resolve) => (stopWatching = resolve));
  // The class is defined here, because server-side rendering has no `Worker`.
  class WatchedWorker extends Worker {
    override terminate(): void {
      stopWatching();
      hasEnded = true;
      noteEngine(this, null);
      super.terminate();
    }
  }
  const worker = new WatchedWorker(entry, { type: 'module', name });
  worker.addEventListener('error', () => stopWatching());
  worker.addEventListener('message', (event) => {
    stopWatching();
    const isAboutEngine = event.data?.type === 'busy';
    if (isAboutEngine && !hasEnded) noteEngine(worker, (event.data as BusyEngine).engine);
    if (isAboutEngine || event.data === LOADED) event.stopImmediatePropagation();
  });
  scriptLoaded(url, loading).catch(() => {
    worker.dispatchEvent(new ErrorEvent('error', { message: STALLED }));
    worker.terminate();
  });
  return worker;
}
