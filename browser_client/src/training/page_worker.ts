/** Starts the workers of the gateway's own pages. Those of fedbus-client have another script. */
import { startWorker } from './start_worker';
import WORKER_URL from './worker.ts?worker&url';

export const startPageWorker = (name: string): Worker => startWorker(WORKER_URL, name);
