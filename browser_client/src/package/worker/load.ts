/** Carries out `Model.load` in the worker: opens a model's files with the first engine that works on this device. */
import { MemoryFeatures } from '../../objects/feature_cache';
import { withRetries } from '../../objects/requests';
import { TOKENIZER } from '../../schemas/generated/constants';
import { EngineChoiceError, type Engines } from '../../training/choice';
import { EnginePool, type Job } from '../../training/engine_pool';
import { type TaskType, taskTypeOf } from '../../training/kind';
import { filesOf, inputShape, offered } from '../../training/manifest';
import { EngineFileError } from '../../training/ort_binary';
import { poolOptions } from '../../training/serve';
import type { EngineSettings } from '../../training/trainer';
import type { About, Progress } from '../api';
import { type Classes, classesOf } from './classes';
import { Converter } from './examples';
import type { Call, SharedSource, Source } from './messages';
import { ModelFiles, TRAINABLE, waitBriefly } from './model_files';
import { inputOf, targetScaleOf } from './model_traits';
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
  /** The `names` of the classes that the page uses, and the index of the model's output for each (`outputs`). */
  readonly classes: Classes;
  readonly converter: Converter;
  readonly scores: Scores;
  readonly weightFiles: WeightFiles;
  /** What the frozen layers computed in earlier calls. It is never written to the device. */
  readonly results: MemoryFeatures;
  /** For a shared model, the name of its `run` and the loaded version (`shared`). Otherwise null. */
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
  const runSource = typeof request.source !== 'string' && 'run' in request.source ? request.source : null;
  // If the run trains on a table, the page can give rows by their column names.
  const table = runSource && Table.of(runSource);
  const hasEngine = [...engines.values()].some(({ opens }) => opens in offered(manifest));
  if (!hasEngine) {
    const hint = 'Build it again with `fedbus artifacts build`.';
    throw new InputError('engine_unavailable', "only the gateway's own page can train this model", hint);
  }
  const unlearned = runSource?.shared.unlearned ?? [];
  const learned = manifest.model.classes.filter((_, index) => !unlearned.includes(index));
  const classes = classesOf(manifest, request.classes ?? (unlearned.length > 0 ? learned : null));
  const openTaskType = taskTypeOf(manifest);
  const taskType = openTaskType(manifest.model);

  // 2. Set up the engines. Remember any runtime file that fails to load. If no engine starts, step 3 reports that file
  // as the cause.
  let missing: EngineFileError | undefined;
  const retry = <T>(work: () => Promise<T>, url: string): Promise<T> =>
    withRetries(work, waitBriefly).catch((error: unknown) => {
      missing = new EngineFileError(url, error);
      throw error;
    });
  const pool = new EnginePool({ ...poolOptions(settings, engines), retry }, files, (event) => {
    if (event.type !== 'ready') return;
    const usesGpu = event.engine.includes('webgpu');
    const isLimitedToOneThread = !usesGpu && !crossOriginIsolated;
    describe({
      name: manifest.name,
      input: inputOf(manifest),
      shape: inputShape(manifest.model),
      classes: classes.names,
      ...(table && { columns: table.fields }),
      engine: event.engine,
      threads: usesGpu ? 1 : settings.threads,
      reason: event.reason + (isLimitedToOneThread ? '; more threads need a cross-origin isolated page' : ''),
    });
  });

  // 3. Download the rest, and open the model.
  // The pool only compares `artifacts` to notice another model, so the name is enough. It checks the memory for a
  // `batch` of one example here, and `fit` checks again with its batch size.
  const job = { artifacts: manifest.name, manifest, batch: 1 };
  const [trainable, tokenizer] = await open().catch((error: unknown) => {
    if (error instanceof EngineChoiceError && missing) throw new InputError('files', missing.message);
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
    // A shared model starts from the run's current weights, and any other from the initial ones in its folder.
    const weightsFile = runSource?.shared.weights ?? manifest.files[TRAINABLE]!;
    const tokenizerFile = manifest.files[TOKENIZER] ?? null;
    const needed = [weightsFile, ...filesOf(manifest, maker.opens).values()];
    if (tokenizerFile) needed.push(tokenizerFile);
    // A ZIP file contains all of these, so its progress has been reported already.
    const report = wasZipDownloaded ? () => undefined : onProgress;
    return files.reporting(needed, report, () =>
      Promise.all([files.get(weightsFile, runSource?.run), tokenizerFile && files.get(tokenizerFile), pool.open(job)]),
    );
  }

  // `base` describes the PyTorch module that the model was built from, which determines the names of saved tensors.
  const { base } = JSON.parse(files.json) as { base?: Origin };
  return {
    run: runSource,
    files,
    job,
    pool,
    taskType,
    classes,
    // The tokenizer is the only file that a converter reads.
    converter: new Converter(manifest, classes.names, async () => tokenizer!, table),
    scores: new Scores(classes.names, targetScaleOf(manifest), classes.outputs),
    weightFiles: new WeightFiles(manifest, classes, base ?? {}),
    results: new MemoryFeatures(),
    parameters: new Float32Array(trainable.slice().buffer),
    trainedEpochs: 0,
  };
}
