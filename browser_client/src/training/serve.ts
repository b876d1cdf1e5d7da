/** The program of a tab's workers: a trainer that passes the page's commands to a task runner, or a timer. */
import { openObjectCache } from '../objects/cache';
import { deviceFeatures, MemoryFeatures } from '../objects/feature_cache';
import { authorizedFetch } from '../objects/requests';
import { ObjectStore } from '../objects/store';
import type { Ref } from '../schemas/generated/protocol';
import { whileBusy } from './busy_engine';
import { CRASHED, EngineChoiceError, type Engines, ruledOut } from './choice';
import type { PoolOptions } from './engine_pool';
import { asReason } from './fault';
import { isStalledFile } from './ort_binary';
import { TaskRunner } from './runner';
import { LOADED } from './start_worker';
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
  self.postMessage(LOADED);
  let runner: Promise<TaskRunner> | null = null;
  self.onmessage = ({ data }: MessageEvent<TrainerCommand>) => {
    if (data.type === 'settings') runner = open(data.settings, engines);
    if (runner === null) throw new Error('the first command must be settings');
    // A rejected promise does not reach the page's `onerror`, but a reported error does.
    runner.then((opened) => handle(data, opened)).catch(reportError);
  };
}

export function poolOptions({ engine, crashed, ...settings }: EngineSettings, engines: Engines): PoolOptions {
  // Not every browser has `deviceMemory`.
  const { deviceMemory } = navigator as { deviceMemory?: number };
  const safeEngines = ruledOut(engines, (name) => (crashed?.includes(name) ? CRASHED : undefined));
  return { ...settings, engines: safeEngines, wanted: engine, deviceGigabytes: deviceMemory, whileBusy };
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
  await announce(runner).catch((error: unknown) => {
    // The command `measure` tries a stalled download again, and reports it then.
    if (!isStalledFile(error)) reportUnable(error);
  });
  return runner;
}

let isAnnounced = false;

/** Name the engine to the page, which cannot connect before that. Do nothing after the first success. */
async function announce({ engines }: TaskRunner): Promise<void> {
  if (!isAnnounced) await engines.announce();
  isAnnounced = true;
}

async function measure(runner: TaskRunner): Promise<void> {
  await announce(runner);
  await runner.engines.measure();
}

/** Tell the page that no engine works, or that the download of one has stalled. Throw any other error again. */
function reportUnable(error: unknown): void {
  const isExpected = error instanceof EngineChoiceError || isStalledFile(error);
  if (!isExpected) throw error;
  emit({ type: 'unable', reason: asReason(error) });
}

/**
 * Pass a command of the page to the runner, which reports back through `emit`. Commands do not wait for each other, so
 * that `drop` can abandon a running task. `settings` needs nothing here, because `serve` has already created the runner
 * from it.
 */
async function handle(command: TrainerCommand, runner: TaskRunner): Promise<void> {
  if (command.type === 'measure') await measure(runner).catch(reportUnable);
  else if (command.type === 'open') await runner.open(command.artifacts);
  else if (command.type === 'prepare') await runner.prepare(command.task);
  else if (command.type === 'run') await runner.run(command.lease, command.task);
  else if (command.type === 'drop') runner.drop(command.lease);
  else if (command.type === 'policy') runner.follow(command.policy);
  else if (command.type === 'own') runner.trainOn(command.examples);
  else if (command.type === 'guess') await runner.guess(command);
}
