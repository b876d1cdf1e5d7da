/** The public class `Model`, which predicts and trains in this page. It only passes calls to worker/local_model.ts. */
import type { SharedModel } from '../schemas/generated/gateway';
import { crashedEngines } from '../training/crashes';
import { reachableUrl } from './address';
import type {
  About,
  CallOptions,
  EpochResult,
  Evaluation,
  Examples,
  FitOptions,
  Labels,
  LoadOptions,
  Prediction,
  PredictOptions,
  SharedOptions,
} from './api';
import { WorkerCalls } from './calls';
import { downloadedArtifacts, readyWorkers } from './downloaded';
import { engineSettings } from './env';
import { FedbusError } from './errors';
import { Gateway, onlyRun } from './gateway';
import { labelled, sendable } from './sendable';
import type { Source } from './worker/messages';

/** A model that `fedbus artifacts build` has written. It runs in a worker, and its calls wait for each other. */
export class Model {
  readonly #calls: WorkerCalls;
  /** Asks the gateway of a shared model for its newest version. */
  #newest: (() => Promise<SharedModel>) | null = null;

  /** JavaScript ignores `private`, so the check catches a page that calls `new Model(…)` itself. */
  private constructor(calls: unknown) {
    if (!(calls instanceof WorkerCalls)) throw new FedbusError('options', 'write `await Model.load(…)`');
    this.#calls = calls;
  }

  /** Load the address of a folder or ZIP file, a ZIP file itself, or the files of a folder. Each file is verified. */
  static async load(source: string | URL | Blob | Iterable<File>, options: LoadOptions = {}): Promise<Model> {
    return Model.#open(engineSettings(options.device), sourceOf(source), options);
  }

  /** Load the model of the token's run, which is its result once it has ended. This only downloads, so it needs no consent. */
  static async shared(address: string | URL, { token, ...options }: SharedOptions = {}): Promise<Model> {
    const settings = engineSettings(options.device);
    const gateway = Gateway.at(address, token);
    const { run } = onlyRun(await gateway.survey());
    const shared = await gateway.model(run);
    const source = await gateway.sourceOf(run, shared.artifacts);
    const model = await Model.#open(settings, { ...source, shared }, options);
    // A `Client` can borrow this worker to encode the visitor's examples, which saves starting another. With the option
    // `classes`, the worker would number the labels differently from the run, so it is not offered.
    if (!('classes' in options)) readyWorkers.set(model.#calls, source);
    // A `Client` may open these files before the visitor's consent, because that needs no large download any more.
    downloadedArtifacts.add(shared.artifacts.sha256);
    model.#newest = () => gateway.model(run);
    return model;
  }

  /** Start a worker and load a model in it. `settings.renamed` has the URLs of the package's own files. */
  static async #open(settings: ReturnType<typeof engineSettings>, sent: Source, options: LoadOptions): Promise<Model> {
    const { classes } = options;
    const modelUrls = typeof sent === 'string' ? [sent] : [];
    const calls = new WorkerCalls([...Object.values(settings.renamed!), ...modelUrls]);
    try {
      // Copy the array, because it may be a framework's proxy, which cannot be posted to a worker. Any other value is
      // passed on, so that the worker reports the mistake.
      const copiedClasses = classes?.slice?.() ?? classes;
      const request = crashedEngines().then((crashed) => ({
        source: sent,
        classes: copiedClasses,
        settings: { ...settings, crashed },
      }));
      await calls.call('load', request, options);
      return new Model(calls);
    } catch (error) {
      calls.close();
      throw error;
    }
  }

  /** What the model takes and returns, and which engine runs it and why. The engine changes if it fails. */
  get about(): About {
    return this.#calls.about;
  }

  /** Load the current weights of a model from `Model.shared`. Return true if its run had another version. */
  async update(): Promise<boolean> {
    if (this.#newest === null) throw new FedbusError('options', 'only a model of `Model.shared` has new versions');
    return this.#calls.call('update', this.#newest());
  }

  /** Return the most probable classes of each example, the best first. */
  async predict(examples: Examples, options: PredictOptions = {}): Promise<Prediction[][]> {
    // `call` takes the promise, so that calls keep their order.
    const request = sendable(examples).then((sent) => ({ examples: sent, top: options.top }));
    return this.#calls.call('predict', request, options);
  }

  /**
   * Train on these examples, and return the result of each epoch. Each call begins with a new optimizer, and takes at
   * most 1,000,000 examples and 1 GiB of them after resizing.
   */
  async fit(examples: Examples, labels: Labels, options: FitOptions = {}): Promise<EpochResult[]> {
    const { validation, epochs, batchSize, learningRate, shuffle, seed } = options;
    const heldOut = Array.isArray(validation)
      ? labelled(validation[0], validation[1])
      : (validation as number | undefined);
    const request = Promise.all([labelled(examples, labels), heldOut]).then(([training, validation]) => {
      return { training, validation, epochs, batchSize, learningRate, shuffle, seed };
    });
    // Stop offering this worker to a `Client`, whose calls would have to wait for the end of the training.
    readyWorkers.delete(this.#calls);
    return this.#calls.call('fit', request, options);
  }

  /** Return the loss and the accuracy on these examples, without training. */
  async evaluate(examples: Examples, labels: Labels, options: CallOptions = {}): Promise<Evaluation> {
    return this.#calls.call('evaluate', labelled(examples, labels), options);
  }

  /**
   * Return the trained weights as safetensors, with the names that they have in PyTorch. Load them there with
   * `strict=False`. LoRA is not merged.
   */
  save(): Promise<Blob> {
    return this.#calls.call('save', undefined);
  }

  /** Replace the trained weights by a safetensors file, or by the `parameters.f32` of `fedbus model export`. */
  async restore(weights: string | URL | Blob | BufferSource): Promise<void> {
    return this.#calls.call('restore', isAddress(weights) ? reachableUrl(weights).href : new Blob([weights]));
  }

  /** Return the model with its new weights as a ZIP file. `load` reads it, and fedbus reads the unpacked folder. */
  export(): Promise<Blob> {
    return this.#calls.call('export', undefined);
  }

  /** End the worker and free its memory. Unfinished calls reject. */
  close(): void {
    readyWorkers.delete(this.#calls);
    this.#calls.close();
  }
}

const isAddress = (value: unknown): value is string | URL => typeof value === 'string' || value instanceof URL;

function sourceOf(source: string | URL | Blob | Iterable<File>): Source {
  if (isAddress(source)) return reachableUrl(source).href;
  const files = filesIn(source);
  if (files.length === 0 || !files.every((file) => file instanceof Blob)) {
    throw new FedbusError('options', 'the model is neither an address nor files');
  }
  // A worker does not receive the paths of files in every browser.
  return files.map((file) => [pathOf(file), file]);
}

function filesIn(source: Blob | Iterable<File>): Blob[] {
  if (source instanceof Blob) return [source];
  return source?.[Symbol.iterator] ? [...source] : [];
}

function pathOf(file: Blob): string {
  if (file instanceof File) return file.webkitRelativePath || file.name;
  return '';
}
