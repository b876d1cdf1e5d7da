/** The program of a tab's workers: a trainer that passes the page's commands to a task runner, or a timer. */
import { openObjectCache } from '../objects/cache';
import { deviceFeatures, MemoryFeatures } from '../objects/feature_cache';
import { authorizedFetch } from '../objects/requests';
import { ObjectStore } from '../objects/store';
import type { Ref } from '../schemas/generated/protocol';
import { EngineChoiceError, type Engines } from './choice';
import type { PoolOptions } from './engine_pool';
import { TaskRunner } from './runner';
import type { EngineSettings, TrainerCommand, TrainerEvent, TrainerSettings } from './trainer';
import { servesAsThread } from './vit/threads';

const TICK_MS = 250;

/**
 * Run this worker in the role that its name selects.
 *
 * A `ticker` posts a message four times a second. Browsers can slow the timers of a hidden page down to one call a
 * minute, but not those of its workers. `servesAsThread` takes over a worker that is an extra thread of the Vision
 * Transformer's kernels, and then returns true. Any other worker is a trainer.
 */
export function serve(engines: Engines): void {
  if (self.name === 'ticker') return void setInterval(() => self.postMessage(null), TICK_MS);
  if (servesAsThread()) return;
  let runner: Promise<TaskRunner> | null = null;
  self.onmessage = ({ data }: MessageEvent<TrainerCommand>) => {
    if (data.type === 'settings') runner = open(data.settings, engines);
    if (runner === null) throw new Error('the first command must be settings');
    // A rejected promise does not reach the page's `onerror`, but a reported error does.
    runner.then((opened) => handle(data, opened)).catch(reportError);
  };
}

/** Return the options for an engine pool on this device. */
export function poolOptions({ engine, ...settings }: EngineSettings, engines: Engines): PoolOptions {
  // Not every browser has `deviceMemory`.
  const { deviceMemory } = navigator as { deviceMemory?: number };
  return { ...settings, engines, wanted: engine, deviceGigabytes: deviceMemory };
}

const emit = (event: TrainerEvent, transfer: Transferable[] = []): void => self.postMessage(event, { transfer });

/** Create the task runner, and report to the page which engine it expects to use, or that none works (`unable`). */
async function open(settings: TrainerSettings, engines: Engines): Promise<TaskRunner> {
  const { objectsFolder: folder, token, cacheBytes } = settings;
  const onDownload = (ref: Ref, loaded: number): void => emit({ type: 'download', ref, loaded });
  const cache = await openObjectCache(folder, cacheBytes);
  const objects = new ObjectStore(folder, cache, onDownload, authorizedFetch(token));
  // Cache the outputs of the model's frozen layers on the device, unless the page allows no storage.
  const featureCache = cacheBytes === 0 ? new MemoryFeatures() : deviceFeatures();
  const runner = new TaskRunner(poolOptions(settings, engines), objects, emit, featureCache, settings.headless);
  await runner.engines.announce().catch((error: unknown) => {
    if (!(error instanceof EngineChoiceError)) throw error;
    emit({ type: 'unable', reason: `${error.code}: ${error.message}` });
  });
  return runner;
}

/** Pass a command to the runner. Commands do not wait for each other, so `drop` can abandon a task during its `run`. */
async function handle(command: TrainerCommand, runner: TaskRunner): Promise<void> {
  if (command.type === 'measure') await runner.engines.measure();
  else if (command.type === 'open') await runner.open(command.artifacts);
  else if (command.type === 'prepare') await runner.prepare(command.task);
  else if (command.type === 'run') await runner.run(command.lease, command.task);
  else if (command.type === 'drop') runner.drop(command.lease);
  else if (command.type === 'policy') runner.follow(command.policy);
  else if (command.type === 'own') runner.trainOn(command.examples);
  else if (command.type === 'guess') await runner.guess(command);
}
