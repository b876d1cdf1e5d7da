/**
 * Carries out `Model.load` in the worker: opens a model's files with the first engine that works on this device.
 *
 * An engine is a runtime, such as onnxruntime on the GPU. The model's manifest offers named sets of files, and each
 * engine `opens` one of them. A shared model is the current model of a federated run, whose gateway has the files.
 */
import { MemoryFeatures } from '../../objects/feature_cache';
import { withRetries } from '../../objects/requests';
import { TOKENIZER } from '../../schemas/generated/constants';
import { EngineChoiceError, type Engines } from '../../training/choice';
import { EnginePool, type Job } from '../../training/engine_pool';
import { type TaskType, taskTypeOf } from '../../training/kind';
import { filesOf, inputShape, offered } from '../../training/manifest';
import { poolOptions } from '../../training/serve';
import type { EngineSettings } from '../../training/trainer';
import type { About, Progress } from '../api';
import { type Classes, classesOf } from './classes';
import { Converter } from './examples';
import type { Call, SharedSource, Source } from './messages';
import { ModelFiles, TRAINABLE, waitBriefly } from './model_files';
import { inputOf, quantityOf } from './model_traits';
import { InputError } from './problems';
import { Table } from './rows';
import { Scores } from './scores';
import { type Origin, WeightFiles } from './weights';

export interface LoadRequest {
  readonly source: Source;
  readonly classes: readonly string[] | undefined;
  /** The model takes the largest of the thread counts. */
  readonly settings: Omit<EngineSettings, 'threads'> & { readonly threads: readonly number[] };
}

/** A loaded model. Only `run`, `parameters` and `trainedEpochs` change. */
export interface Loaded {
  readonly files: ModelFiles;
  /** Identifies the model to `pool`, which keeps a working engine open for it. */
  readonly job: Job;
  readonly pool: EnginePool;
  readonly taskType: TaskType;
  readonly classes: Classes;
  /** Turns the page's examples into the model's inputs. */
  readonly converter: Converter;
  /** Turns the model's outputs into predictions and evaluations. */
  readonly scores: Scores;
  readonly weightFiles: WeightFiles;
  /** What the frozen layers computed in earlier calls. It is never written to the device. */
  readonly results: MemoryFeatures;
  /** The run of a shared model, with the loaded version. */
  run: SharedSource | null;
  parameters: Float32Array<ArrayBuffer>;
  trainedEpochs: number;
}

/** Load a model. `describe` is called now, and whenever another engine takes over. Throws InputError. */
export async function load(
  request: LoadRequest,
  engines: Engines,
  describe: (about: About) => void,
  call: Call,
): Promise<Loaded> {
  const settings = { ...request.settings, threads: Math.max(...request.settings.threads) };
  const onProgress = (bytes: Progress): void => call.emit('onProgress', bytes);

  // 1. Read the manifest. A ZIP file has to be downloaded as a whole for that.
  let wasZipDownloaded = false;
  const files = await ModelFiles.open(request.source, settings.cacheBytes, (bytes) => {
    wasZipDownloaded = true;
    onProgress(bytes);
  });
  const { manifest } = files;
  const run = typeof request.source !== 'string' && 'run' in request.source ? request.source : null;
  // If the run trains on a table, the page can give rows by their column names.
  const table = run && Table.of(run);
  const hasEngine = [...engines.values()].some(({ opens }) => opens in offered(manifest));
  if (!hasEngine) {
    const hint = 'Build it again with `fedbus artifacts build`.';
    throw new InputError('engine_unavailable', "only the gateway's own page can train this model", hint);
  }
  const classes = classesOf(manifest, request.classes);
  const taskType = taskTypeOf(manifest)(manifest.model);

  // 2. Set up the engines. Remember any runtime file that fails to load. If no engine starts, step 3 reports that file
  // as the cause.
  let missingUrl: string | undefined;
  const retry = <T>(work: () => Promise<T>, url: string): Promise<T> =>
    withRetries(work, waitBriefly).catch(() => {
      missingUrl = url;
      throw new Error(`${url} did not load`);
    });
  const pool = new EnginePool({ ...poolOptions(settings, engines), retry }, files, (event) => {
    if (event.type !== 'ready') return;
    const usesGpu = event.engine.includes('webgpu');
    const isLimited = !usesGpu && !crossOriginIsolated;
    describe({
      name: manifest.name,
      input: inputOf(manifest),
      shape: inputShape(manifest.model),
      classes: classes.names,
      ...(table && { columns: table.fields }),
      engine: event.engine,
      threads: usesGpu ? 1 : settings.threads,
      reason: event.reason + (isLimited ? '; more threads need a cross-origin isolated page' : ''),
    });
  });

  // 3. Download the rest, and open the model.
  const job = { artifacts: manifest.name, manifest, batch: 1 };
  const [trainable, tokenizer] = await open().catch((error: unknown) => {
    if (error instanceof EngineChoiceError && missingUrl) throw new InputError('files', `${missingUrl} did not load`);
    throw error;
  });

  /** Download the trained parameters and the tokenizer, while the engine downloads and opens its own files. */
  async function open(): Promise<[trainable: Uint8Array, tokenizer: Uint8Array | null, opened: unknown]> {
    // An empty name means that the page has requested no particular engine.
    if (settings.engine === '') {
      const preferred = await pool.choose(job);
      // A weak GPU can be slower than the CPU. Measuring then rules it out, so that the choice below differs.
      if (preferred.name.includes('webgpu')) await pool.measure();
    }
    const { maker } = await pool.choose(job);
    const weightsFile = run?.shared.weights ?? manifest.files[TRAINABLE]!;
    const tokenizerFile = manifest.files[TOKENIZER] ?? null;
    const needed = [weightsFile, ...filesOf(manifest, maker.opens).values()];
    if (tokenizerFile) needed.push(tokenizerFile);
    const report = wasZipDownloaded ? () => undefined : onProgress;
    return files.reporting(needed, report, () =>
      Promise.all([files.get(weightsFile, run?.run), tokenizerFile && files.get(tokenizerFile), pool.open(job)]),
    );
  }

  const { base } = JSON.parse(files.json) as { base?: Origin };
  return {
    run,
    files,
    job,
    pool,
    taskType,
    classes,
    converter: new Converter(manifest, classes.names, async () => tokenizer!, table),
    scores: new Scores(classes.names, quantityOf(manifest), classes.outputs),
    weightFiles: new WeightFiles(manifest, classes, base ?? {}),
    results: new MemoryFeatures(),
    parameters: new Float32Array(trainable.slice().buffer),
    trainedEpochs: 0,
  };
}
