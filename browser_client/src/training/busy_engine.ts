/** Tells a worker's page which engine is at work, so that crashes.ts can blame it if the page is killed. */

/** The message to the page. `engine` is null once the worker rests. */
export interface BusyEngine {
  readonly type: 'busy';
  readonly engine: string | null;
}

/**
 * Milliseconds for which an engine stays busy after its work. This bridges the pauses between tasks, and browsers go on
 * compiling: WebKit is reported to kill pages about five seconds after their work.
 */
const AFTERMATH_MS = 10_000;

let reported: string | null = null;
let openJobs = 0;
let resting: ReturnType<typeof setTimeout> | undefined;

function report(engine: string | null): void {
  if (engine !== reported) self.postMessage({ type: 'busy', engine } satisfies BusyEngine);
  reported = engine;
}

/** Do some work of the engine with this name, and report that. */
export async function whileBusy<T>(engine: string, work: () => Promise<T>): Promise<T> {
  openJobs += 1;
  clearTimeout(resting);
  report(engine);
  try {
    return await work();
  } finally {
    openJobs -= 1;
    if (openJobs === 0) resting = setTimeout(() => report(null), AFTERMATH_MS);
  }
}
