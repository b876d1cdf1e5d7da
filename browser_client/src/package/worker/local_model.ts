/**
 * The worker's side of the public class `Model`: each method here answers the method of the same name in ../model.ts.
 * `Client` also calls `convert` and `convertEach`.
 */
import { sha256Hex } from '../../objects/digest';
import type { SharedModel } from '../../schemas/generated/gateway';
import type { Engines } from '../../training/choice';
import { splitShard } from '../../training/shards';
import type { About, EpochResult, Evaluation, Prediction } from '../api';
import { download } from './downloads';
import { Converter } from './examples';
import { exportModel } from './export';
import { fit } from './fit';
import type { FitRequest } from './fit_schedule';
import { dataOf, forward } from './forward';
import { load, type Loaded, type LoadRequest } from './load';
import type { Call, Converted, Keepable, Labelled, RunSource, SentExample } from './messages';
import { ModelFiles } from './model_files';
import { inputOf, targetScaleOf } from './model_traits';
import { integerOption } from './options';
import { predict } from './predict';
import { hinting, InputError, WEIGHTS_HINT } from './problems';
import { Table } from './rows';
import { smallCopy } from './small_copy';

const DEFAULT_TOP = 10;

/** What the model tells its page beside the results of calls. */
interface Page {
  /** Receives the URLs from which the worker is going to load, to report if the Content Security Policy blocks one. */
  watch(urls: readonly string[]): void;
  /** Receives each new value of `Model.about`. */
  describe(about: About): void;
}

export type ConvertRequest = Labelled & { readonly source: RunSource; readonly cacheBytes: number | undefined };

/**
 * The page calls each method by its name, with one request. It must call `load` first, except for the two methods that
 * convert. Through `call`, a method reports progress and notices a cancellation.
 */
export class LocalModel {
  #model!: Loaded;
  #about!: About;

  constructor(
    private readonly engines: Engines,
    private readonly page: Page,
  ) {}

  async load(request: LoadRequest, call: Call): Promise<void> {
    const { source, settings } = request;
    const urls = Object.values(settings.renamed ?? {});
    if (typeof source === 'string') urls.push(source);
    this.page.watch(urls);
    this.#model = await load(request, this.engines, (about) => this.#describe(about), call);
    this.#describe();
  }

  /**
   * Send the model's description to the page. For a run's model, add its round and its number of `answers`. This is
   * first called during `load`, before `#model` is set.
   */
  #describe(about = this.#about): void {
    const shared = this.#model?.run?.shared;
    const answers = shared?.answers ?? null;
    this.#about = { ...about, ...(shared && { round: shared.round }), ...(answers !== null && { answers }) };
    this.page.describe(this.#about);
  }

  /** Load the weights of a run's newest model. Return false if they are loaded already. */
  async update(shared: SharedModel): Promise<boolean> {
    const model = this.#model;
    const source = model.run!;
    if (shared.artifacts.sha256 !== source.artifacts.sha256) {
      throw new InputError('weights', 'the run was started again with another model', 'Load the model again.');
    }
    if (shared.round === source.shared.round && shared.weights.sha256 === source.shared.weights.sha256) return false;
    model.parameters = model.weightFiles.read(await model.files.get(shared.weights, source.run));
    model.run = { ...source, shared };
    this.#describe();
    return true;
  }

  /** Return the `top` most probable classes of each example. `top` must be Infinity, or an integer from 1 to 2³². */
  async predict(
    request: { examples: readonly SentExample[]; top: number | undefined },
    call: Call,
  ): Promise<Prediction[][]> {
    const top = request.top === Infinity ? Infinity : integerOption('top', request.top ?? DEFAULT_TOP, 1, 2 ** 32);
    if (request.examples.length === 0) return [];
    return predict(this.#model, request.examples, top, call);
  }

  /** Compare each example's logits with its true label, and combine the results into one loss and accuracy. */
  async evaluate(request: Labelled, call: Call): Promise<Evaluation> {
    const model = this.#model;
    const { shard, truths } = await dataOf(model, request, call);
    const results = await forward(model, shard, call, (logits, index) => model.scores.compare(logits, truths[index]!));
    return model.scores.combine(results, truths);
  }

  fit(request: FitRequest, call: Call): Promise<EpochResult[]> {
    return fit(this.#model, request, call);
  }

  async save(): Promise<Blob> {
    const { weightFiles, parameters } = this.#model;
    return new Blob([weightFiles.write(parameters)], { type: 'application/octet-stream' });
  }

  /** `source` is an address or a file. */
  async restore(source: string | Blob): Promise<void> {
    const file = typeof source === 'string' ? await download(source).catch(hinting(WEIGHTS_HINT)) : source;
    this.#model.parameters = this.#model.weightFiles.read(new Uint8Array(await file.arrayBuffer()));
  }

  export(): Promise<Blob> {
    const { files, parameters, classes } = this.#model;
    return exportModel(files, parameters, classes);
  }

  /**
   * Convert a visitor's examples for the model of a run. The result's `names` are the labels for display: class names,
   * or for a regression the numbers as they were given.
   */
  async convert(request: ConvertRequest, call: Call): Promise<Converted & { names: Labelled['labels'] }> {
    const { files, converter } = await this.#converterFor(request);
    const { manifest } = files;
    const labels = await converter.labels(request).catch(hinting("Give one of the run's classes for each example."));
    const input = inputOf(manifest);
    const shard = await converter.shard(request.examples, call.proceed);
    const names = targetScaleOf(manifest) ? request.labels : labels.map((index) => manifest.model.classes[index]!);
    return { noun: input === 'vectors' ? 'examples' : input, labels, names, shard };
  }

  /**
   * Return a converter for the run's model. `Client` reuses only a worker that has loaded this very model. In a new
   * worker, build a converter from the run's files, without starting an engine.
   */
  async #converterFor({ source, cacheBytes }: ConvertRequest): Promise<Pick<Loaded, 'files' | 'converter'>> {
    if (this.#model) return this.#model;
    this.page.watch([source.url]);
    const files = await ModelFiles.ofRun(source, cacheBytes);
    const { manifest } = files;
    const converter = new Converter(manifest, manifest.model.classes, (file) => files.get(file), Table.of(source));
    return { files, converter };
  }

  /**
   * Convert each example into a shard of its own, so that the browser can store and delete it separately. Each also
   * gets a small copy for display, and the shard's digest as its id.
   */
  async convertEach(request: ConvertRequest, call: Call): Promise<{ noun: string; each: Keepable[] }> {
    if (request.examples.some((example) => typeof example === 'string' && example.trim() === '')) {
      throw new InputError('examples', 'a text is empty', 'Type some words first.');
    }
    const { noun, labels, names, shard: all } = await this.convert(request, call);
    const keepables: Keepable[] = [];
    for (const [position, shard] of splitShard(all).entries()) {
      const content = { shard, example: await smallCopy(request.examples[position]!) };
      keepables.push({ id: await sha256Hex(shard), label: names[position]!, index: labels[position]!, content });
    }
    return { noun, each: keepables };
  }
}
