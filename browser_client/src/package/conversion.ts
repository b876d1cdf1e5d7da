/** Has a worker convert the examples that a page gives to `Client` into the tensors that a run's model takes. */
import { WorkerCalls } from './calls';
import { readyWorkers } from './downloaded';
import { engineSettings } from './env';
import type { FedbusError } from './errors';
import type { Gateway, RunLine } from './gateway';
import type { ConvertRequest } from './worker/local_model';
import type { Labelled, RunSource } from './worker/messages';

/**
 * Return the result of `LocalModel[method]` for these examples. If the page has loaded the run's model, its worker does
 * the work. Otherwise a worker is started for this one call. Throws FedbusError.
 */
export async function convertForRun<M extends 'convert' | 'convertEach'>(
  method: M,
  sent: Labelled,
  gateway: Gateway,
  { run, artifacts }: RunLine,
) {
  const { renamed, cacheBytes } = engineSettings();
  const convertIn = (worker: WorkerCalls, source: RunSource) =>
    worker.call(method, { ...sent, source, cacheBytes } satisfies ConvertRequest as never);
  for (const [worker, source] of readyWorkers) {
    const isSameModel =
      source.url === gateway.url && source.run === run && source.artifacts.sha256 === artifacts!.sha256;
    if (!isSameModel) continue;
    try {
      return await convertIn(worker, source);
    } catch (error) {
      if ((error as FedbusError).code !== 'closed') throw error;
      readyWorkers.delete(worker);
    }
  }
  const source = await gateway.sourceOf(run, artifacts!);
  const calls = new WorkerCalls([source.url, ...Object.values(renamed!)]);
  return convertIn(calls, source).finally(() => calls.close());
}
