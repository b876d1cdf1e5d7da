/** Has a worker convert the examples that a page gives to `Client` into the tensors that a run's model takes. */
import { WorkerCalls } from './calls';
import { readyWorkers } from './downloaded';
import { engineSettings } from './env';
import type { FedbusError } from './errors';
import type { Gateway } from './gateway';
import type { RunLine } from './run_line';
import type { ConvertRequest } from './worker/local_model';
import type { Labelled, RunSource } from './worker/messages';

/**
 * Convert examples with a method of the worker's `LocalModel`. The run must have `artifacts`. Throws FedbusError.
 *
 * If the page has loaded the run's model, its worker does the work, because a new one can take seconds to open a
 * tokenizer. Otherwise a worker is started for this one call.
 */
export async function convertForRun<M extends 'convert' | 'convertEach'>(
  method: M,
  sent: Labelled,
  gateway: Gateway,
  { run, artifacts }: RunLine,
) {
  const { renamed, cacheBytes } = engineSettings();
  // Both methods take a `ConvertRequest`, but TypeScript cannot tell that for a generic `method`.
  const convertIn = (worker: WorkerCalls, source: RunSource) =>
    worker.call(method, { ...sent, source, cacheBytes } satisfies ConvertRequest as never);
  for (const [worker, source] of readyWorkers) {
    const isSameModel =
      source.url === gateway.url && source.run === run && source.artifacts.sha256 === artifacts!.sha256;
    if (!isSameModel) continue;
    try {
      return await convertIn(worker, source);
    } catch (error) {
      // If the page has closed that model, its worker is gone, and another one has to do the work.
      if ((error as FedbusError).code !== 'closed') throw error;
      readyWorkers.delete(worker);
    }
  }
  const source = await gateway.sourceOf(run, artifacts!);
  const calls = new WorkerCalls([source.url, ...Object.values(renamed!)]);
  return convertIn(calls, source).finally(() => calls.close());
}
