/** A `Model` inside its worker: the methods that a page can call. */
import { authorizedFetch } from '../../objects/requests';
import { ObjectStore } from '../../objects/store';
import type { Ref } from '../../schemas/generated/protocol';
import type { Engines } from '../../training/choice';
import { parseManifest } from '../../training/manifest';
import type { About, EpochResult, Evaluation, Prediction } from '../api';
import { Converter, inputOf } from './examples';
import { exportModel } from './export';
import { fit } from './fit';
import type { FitRequest } from './fit_plan';
import { dataOf, forward, shardOf } from './forward';
import { load, type Loaded, type LoadRequest } from './load';
import type { Call, Converted, Labelled, SentExample } from './messages';
import { integerOption } from './options';
import { hinting, WEIGHTS_HINT } from './problems';
import { download } from './sources';

/** What the model tells its page beside the results of calls. */
interface Page {
  /** Receives the URLs from which the worker is going to load. */
  watch(urls: readonly string[]): void;
  describe(about: About): void;
}

/** The page calls each method by its name, with one request. It calls `load` or `convert` first. */
export class LocalModel {
  #model!: Loaded;

  constructor(
    private readonly engines: Engines,
    private readonly page: Page,
  ) {}

  async load(request: LoadRequest, call: Call): Promise<void> {
    const { source, settings } = request;
    this.page.watch([...Object.values(settings.renamed ?? {}), ...(typeof source === 'string' ? [source] : [])]);
    this.#model = await load(request, this.engines, this.page.describe, call);
  }

  async predict(
    request: { examples: readonly SentExample[]; top: number | undefined },
    call: Call,
  ): Promise<Prediction[][]> {
    const model = this.#model;
    const top = request.top === Infinity ? Infinity : integerOption('top', request.top ?? 10, 1, 2 ** 32);
    if (request.examples.length === 0) return [];
    const shard = await shardOf(model, request.examples, call);
    return forward(model, shard, call, (logits) => model.scores.predictions(logits, top));
  }

  async evaluate(request: Labelled, call: Call): Promise<Evaluation> {
    const model = this.#model;
    const { shard, truths } = await dataOf(model, request, call);
    const results = await forward(model, shard, call, (logits, at) => model.scores.compare(logits, truths[at]!));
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

  /** Convert a visitor's examples for the model of a run at a gateway. */
  async convert(request: Labelled & { url: string; token: string; artifacts: Ref }, call: Call): Promise<Converted> {
    this.page.watch([request.url]);
    const objects = new ObjectStore(`${request.url}objects/`, null, undefined, authorizedFetch(request.token));
    const manifest = parseManifest(await objects.get(request.artifacts));
    const converter = new Converter(manifest, manifest.model.classes, (file) => objects.get(file));
    const labels = await converter.labels(request).catch(hinting("Give one of the run's classes for each example."));
    const input = inputOf(manifest);
    const shard = await converter.shard(request.examples, call.proceed);
    return { noun: input === 'vectors' ? 'examples' : input, labels, shard };
  }
}
