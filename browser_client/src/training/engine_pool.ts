/**
 * Keeps a working engine open for the model that a worker trains. If one fails, the next in the order of preference
 * takes over.
 */
import type { FeatureCache } from '../objects/feature_cache';
import type { ObjectStore } from '../objects/store';
import { CheckError } from '../schemas/checks';
import type { Manifest } from '../schemas/generated/manifest';
import type { whileBusy } from './busy_engine';
import { choose, type EngineChoice, type Engines, ruledOut } from './choice';
import { type Engine, type EngineOptions, messageOf } from './engine';
import { FrozenLayers, nameLayers } from './frozen_layers';
import { Interrupted } from './interruption';
import { filesOf, offered } from './manifest';
import { whyTooLarge } from './memory';
import { isStalledFile } from './ort_binary';
import { formatSpeed, whyCpuIsFaster } from './speed';
import type { TrainerEvent } from './trainer';

/** Stands for a model's sets of files while no model is known, so that every engine is a candidate. */
const ANY_MODEL = null;

/** The engines to choose from, and the limits of the device. */
export interface PoolOptions extends EngineOptions {
  readonly engines: Engines;
  /** The name of the requested engine, or empty. */
  readonly wanted: string;
  /** The browser's `navigator.deviceMemory`, if it has one. */
  readonly deviceGigabytes: number | undefined;
  readonly skipsMeasuring?: boolean;
  /** Wraps all the work of the engines. */
  readonly whileBusy?: typeof whileBusy;
}

/** What an engine is needed for. `artifacts` identifies the model, and `batch` is the number of examples in a step. */
export interface Job {
  readonly artifacts: string;
  readonly manifest: Manifest;
  readonly batch: number;
}

/**
 * The engine of the latest job. `layers` is the key under which the outputs of the model's frozen layers are cached, or
 * null if it has none that are worth caching.
 */
interface OpenEngine {
  readonly name: string;
  readonly artifacts: string;
  readonly engine: Engine;
  readonly layers: string | null;
}

/** The work needs more memory than this browser has. */
class TooLargeError extends CheckError {
  readonly code = 'model_too_large';
}

export class EnginePool {
  #opened: OpenEngine | null = null;
  /** The engines that failed, with the reason. They are not used again until no other engine is left. */
  readonly #failed = new Map<string, string>();

  constructor(
    private readonly options: PoolOptions,
    private readonly objects: Pick<ObjectStore, 'get' | 'need'>,
    /** Tells the page which engine is in use (`ready`), and how fast it is (`measured`). */
    private readonly emit: (event: Extract<TrainerEvent, { type: 'ready' | 'measured' }>) => void,
  ) {}

  /**
   * Report the engine that will probably be used. A model can still need another one. Throws
   * EngineChoiceError if no engine can be used.
   */
  async announce(): Promise<void> {
    await this.#reportEngine(await choose(this.options.wanted, ANY_MODEL, this.options.engines));
  }

  /**
   * Measure the engine and report its speed. Unless the engine was requested, it is ruled out if it fails, or if it
   * uses a GPU that is slower than the CPU. Then the next engine is measured. Throws if a download stalls.
   */
  async measure(): Promise<void> {
    const { wanted, engines } = this.options;
    // A tab should join quickly. So it compares thread counts only if no time was lost on an engine that was ruled out.
    let isFirst = true;
    // Each pass ends the loop or rules out one engine. After a `break`, the speed is reported as unknown.
    while (!this.options.skipsMeasuring) {
      const choice = await choose(wanted, ANY_MODEL, this.#withFailures(engines)).catch(() => null);
      if (choice === null) break;
      // The result is a speed, or a text if the measurement has failed.
      const result = await this.#runAs(choice.name, () => choice.maker.measure(this.options)).catch(
        (error: unknown) => {
          if (isStalledFile(error)) throw error;
          return `it failed: ${messageOf(error)}`;
        },
      );
      const obstacle = typeof result === 'string' ? result : whyCpuIsFaster(result);
      if (obstacle !== null && wanted === '') {
        this.#failed.set(choice.name, obstacle);
        isFirst = false;
        continue;
      }
      // The requested engine has failed, so its speed stays unknown.
      if (typeof result === 'string') break;
      await this.#reportEngine(choice);
      const { speed, cpuSpeed } = result;
      const runsOnCpu = cpuSpeed === null;
      return this.emit({ type: 'measured', speed, threaded: isFirst && runsOnCpu, reason: formatSpeed(speed) });
    }
    this.emit({ type: 'measured', speed: null, threaded: false, reason: 'not measured' });
  }

  /**
   * Run `work` with the chosen engine, and with frozen layers that cache their outputs in `featureCache`. If the engine
   * fails, all of `work` is repeated with the next one. Throws EngineChoiceError when no engine is left.
   */
  async use<T>(
    job: Job,
    featureCache: FeatureCache,
    work: (engine: Engine, layers: FrozenLayers | null) => Promise<T>,
  ): Promise<T> {
    // This loop and that in `open` end, because each failure rules out an engine and `choose` throws without any.
    for (;;) {
      const opened = await this.open(job);
      const { engine, layers } = opened;
      try {
        const frozen = layers === null ? null : new FrozenLayers(engine, layers, featureCache);
        return await this.#runAs(opened.name, () => work(engine, frozen));
      } catch (error) {
        // A cancelled task or invalid data are not the engine's fault.
        if (error instanceof Interrupted || error instanceof CheckError) throw error;
        this.#failed.set(opened.name, `it failed: ${messageOf(error)}`);
        this.#opened = null;
        // Do not wait for the release: a broken engine may never respond.
        opened.engine.release().catch(() => undefined);
      }
    }
  }

  /** Return an engine with the model loaded. It is reused as long as the jobs have the same artifacts. */
  async open(job: Job): Promise<OpenEngine> {
    const { artifacts, manifest } = job;
    const previous = this.#opened;
    if (previous?.artifacts === artifacts) return previous;
    this.#opened = null;
    await previous?.engine.release().catch(() => undefined);
    for (;;) {
      const choice = await this.choose(job);
      const files = [...filesOf(manifest, choice.maker.opens)];
      this.objects.need(
        'engine',
        files.map(([, ref]) => ref),
      );
      const bytes = await Promise.all(files.map(async ([role, ref]) => [role, await this.objects.get(ref)] as const));
      try {
        const engine = await this.#runAs(choice.name, () => choice.maker.open(manifest, new Map(bytes), this.options));
        // Engines round differently, so the cache key includes the engine's label. The number of threads does not
        // change the results, so it is fixed to keep the key the same.
        const label = await choice.maker.label({ ...this.options, threads: 1 });
        const layers = await nameLayers(manifest, new Map(files), label);
        this.#opened = { name: choice.name, artifacts, engine, layers };
      } catch (error) {
        // A stall is not the engine's fault, and each further engine would make the person wait again.
        if (isStalledFile(error)) throw error;
        this.#failed.set(choice.name, `it cannot open the model: ${messageOf(error)}`);
        continue;
      }
      await this.#reportEngine(choice);
      return this.#opened;
    }
  }

  /**
   * Choose an engine for a model, and check that the model fits into memory. If the requested engine has failed, any
   * other may be chosen. Engines that failed before are skipped.
   */
  async choose({ manifest, batch }: Job): Promise<EngineChoice> {
    const { wanted, engines, deviceGigabytes } = this.options;
    const requested = this.#failed.has(wanted) ? '' : wanted;
    const choice = await choose(requested, Object.keys(offered(manifest)), this.#withFailures(engines)).catch(
      (error: unknown) => {
        // No engine is left. This job fails, but the next one may try all engines again.
        this.#failed.clear();
        throw error;
      },
    );
    const tooLarge = whyTooLarge(manifest, filesOf(manifest, choice.maker.opens).values(), batch, deviceGigabytes);
    if (tooLarge !== null) throw new TooLargeError(tooLarge);
    return choice;
  }

  /** Return all engines. Those that failed report this as the reason why they cannot be used. */
  #withFailures(engines: Engines): Engines {
    return ruledOut(engines, (name) => this.#failed.get(name));
  }

  #runAs<T>(engine: string, work: () => Promise<T>): Promise<T> {
    return this.options.whileBusy?.(engine, work) ?? work();
  }

  async #reportEngine({ name, maker, reason }: EngineChoice): Promise<void> {
    this.emit({ type: 'ready', engine: await maker.label(this.options), reason: `${name}: ${reason}` });
  }
}
