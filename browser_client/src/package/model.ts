/** A model that predicts and trains in this page, without a server. */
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
} from './api';
import { labelled, sendable, WorkerCalls } from './calls';
import { engineSettings, reachableUrl } from './env';
import { FedbusError } from './errors';
import type { Source } from './worker/messages';

/** A model that `fedbus artifacts build` has written. It runs in a worker, and its calls wait for each other. */
export class Model {
  readonly #calls: WorkerCalls;

  private constructor(calls: unknown) {
    if (!(calls instanceof WorkerCalls)) throw new FedbusError('options', 'write `await Model.load(…)`');
    this.#calls = calls;
  }

  /** Load the address of a folder or ZIP file, a ZIP file itself, or the files of a folder. Each file is verified. */
  static async load(source: string | URL | Blob | Iterable<File>, options: LoadOptions = {}): Promise<Model> {
    const settings = engineSettings(options.device);
    const { classes } = options;
    const sent = sourceOf(source);
    const calls = new WorkerCalls([...Object.values(settings.renamed!), ...(typeof sent === 'string' ? [sent] : [])]);
    try {
      await calls.call('load', { source: sent, classes: classes?.slice?.() ?? classes, settings }, options);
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

  /** Return the most probable classes of each example, the best first. */
  async predict(examples: Examples, options: PredictOptions = {}): Promise<Prediction[][]> {
    const request = sendable(examples).then((sent) => ({ examples: sent, top: options.top }));
    return this.#calls.call('predict', request, options);
  }

  /** Train on these examples, and return the result of each epoch. Each call begins with a new optimizer. */
  async fit(examples: Examples, labels: Labels, options: FitOptions = {}): Promise<EpochResult[]> {
    const { validation, epochs, batchSize, learningRate, shuffle, seed } = options;
    const held = Array.isArray(validation)
      ? labelled(validation[0], validation[1])
      : (validation as number | undefined);
    const request = Promise.all([labelled(examples, labels), held]).then(([training, validation]) => {
      return { training, validation, epochs, batchSize, learningRate, shuffle, seed };
    });
    return this.#calls.call('fit', request, options);
  }

  /** Return the loss and the accuracy on these examples, without training. */
  async evaluate(examples: Examples, labels: Labels, options: CallOptions = {}): Promise<Evaluation> {
    return this.#calls.call('evaluate', labelled(examples, labels), options);
  }

  /** Return the trained weights as safetensors, with the names that they have in PyTorch. */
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
    this.#calls.close();
  }
}

const isAddress = (value: unknown): value is string | URL => typeof value === 'string' || value instanceof URL;

function sourceOf(source: string | URL | Blob | Iterable<File>): Source {
  if (isAddress(source)) return reachableUrl(source).href;
  const files = source instanceof Blob ? [source] : [...(source?.[Symbol.iterator] ? source : [])];
  if (files.length === 0 || !files.every((file) => file instanceof Blob)) {
    throw new FedbusError('options', 'the model is neither an address nor files');
  }
  // A worker does not receive the paths of files in every browser.
  return files.map((file) => [file instanceof File ? file.webkitRelativePath || file.name : '', file]);
}
