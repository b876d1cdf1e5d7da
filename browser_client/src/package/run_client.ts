/** This page as a client of a gateway: asks for consent, and then trains as the dashboard does. */
import { sleep } from '../objects/requests';
import { NAME } from '../schemas/generated/constants';
import type { ClientOptions, Examples, Labels, Offer, Phase, StateWith } from './api';
import { labelled, WorkerCalls } from './calls';
import { watchPolicy } from './content_policy';
import { downloadedArtifacts, readyWorkers } from './downloaded';
import { engineSettings, fileMissing, makeWorker } from './env';
import { FedbusError } from './errors';
import { IDLE } from './idle';
import { type Agreement, Gateway, onlyRun, type OwnKind, type RunLine, type Survey } from './offer';
import type { Visit, VisitState } from './visit';
import type { Visitor } from './visitor/visitor';
import type { ConvertRequest } from './worker/local_model';
import type { Converted, Labelled, RunSource } from './worker/messages';

export type ClientState = StateWith<FedbusError>;

type Own = Converted & OwnKind;

const OPTIONS: readonly (keyof ClientOptions)[] = ['token', 'consent', 'name', 'device', 'keepScreenOn'];
/** Milliseconds between two polls while a run waits for its helpers. */
const POLL_MS = 3_000;

/** This page as a client of a gateway. Creating it starts no worker and sends no request. */
export class Client {
  readonly #address: string | URL;
  readonly #options: ClientOptions;
  readonly #listeners = new Set<() => void>();
  #state = IDLE;
  /** Lasts from `start` to `stop` or a failure. */
  #session: AbortController | null = null;
  #tab: Visit | null = null;
  /** Does the work in a run with visitors. */
  #visitor: Visitor | null = null;
  /** Counts the calls of `pause` and `stop`. An earlier `add` must not undo them. */
  #stops = 0;
  #own: Own | null = null;
  #conversions: Promise<unknown> = Promise.resolve();
  /** The latest agreement of the visitor. */
  #agreed: Agreement | null = null;

  constructor(gateway: string | URL, options: ClientOptions) {
    if (typeof options?.consent !== 'function') {
      throw new FedbusError('options', '`consent` must be a function', 'Try `consent: ({ text }) => confirm(text)`.');
    }
    const unknown = Object.keys(options).find((name) => !OPTIONS.includes(name as never));
    if (unknown) throw new FedbusError('options', `a client has no option \`${unknown}\``);
    if (options.name !== undefined && !NAME.test(options.name)) {
      throw new FedbusError('options', '`name` must have 1 to 64 letters, digits, - or _');
    }
    this.#address = gateway;
    this.#options = options;
  }

  /** A frozen snapshot, which is replaced at each change. */
  get state(): ClientState {
    return this.#state;
  }

  /** Call `listener` after each change of `state`. Returns a function that ends this. */
  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  };

  /** Ask for consent, connect and train. This also works after `pause`, `stop` and a failure. */
  start(): void {
    if (this.#session !== null) return this.#tab?.start();
    const settings = engineSettings(this.#options.device);
    const { signal } = (this.#session = new AbortController());
    this.#set({ phase: this.#agreed === null ? 'asking' : 'connecting', error: null });
    this.#begin(settings, signal).catch((error: unknown) => signal.aborted || this.#fail(error));
  }

  /** Finish the current task, and take no more. */
  pause(): void {
    this.#stops += 1;
    if (this.#tab !== null) this.#tab.pause();
    else if (this.#session !== null) this.#end('paused');
  }

  /** Leave the gateway at once, end the workers and release the screen. */
  stop(): void {
    this.#stops += 1;
    this.#end('idle');
  }

  /**
   * Train on the visitor's own examples once in each round of the open run. They stay in the browser; the update is sent.
   * A visitor who has agreed to less is asked again. Empty lists end this, and abandon the task in training.
   */
  async use(examples: Examples, labels: Labels): Promise<void> {
    return this.#inTurn(examples, labels, async (sent) => {
      let own = null;
      if (sent.examples.length > 0) {
        const gateway = this.#gateway();
        const [line, other] = (await gateway.survey()).open;
        if (other !== undefined) throw new FedbusError('token', 'own examples need a token for one run');
        if (!line?.artifacts) throw new FedbusError('no_run', 'own examples need an open run');
        if (line.has_visitors) throw new FedbusError('options', `the run ${line.run} has visitors`, 'Call `add`.');
        own = { ...(await this.#convert('convert', sent, line)), run: line.run };
        // This throws if the run is too weak for own examples.
        await gateway.agreement([line], own);
      }
      this.#replaceOwn(own);
    });
  }

  /**
   * Give examples to a run with visitors: ask for consent, keep them in the browser, and start to train. Return false
   * if the visitor declines.
   */
  async add(examples: Examples, labels: Labels): Promise<boolean> {
    const stops = this.#stops;
    return this.#inTurn(examples, labels, async (sent) => {
      const survey = await this.#surveyForAnswer();
      const visitor = await this.#visitorOf(survey);
      if (survey.isOver) throw new FedbusError('no_run', 'the run is over', 'Its model still answers.');
      const { noun, each } = await this.#convert('convertEach', sent, onlyRun(survey));
      if (!(await visitor.add(noun, each, survey.open))) return false;
      // A client that has started before the run is waiting for tasks with the server's examples.
      if (this.#tab !== null) this.#end('idle');
      if (stops === this.#stops) this.start();
      return true;
    });
  }

  /** Delete the kept example with this id, or all. The visitor's name and consent are deleted with the last one. */
  async forget(id?: string): Promise<void> {
    return (this.#visitor ?? (await this.#visitorOf(await this.#gateway().survey()))).forget(id);
  }

  /** After the first answer, ask only for the runs. Each request delays an answer, and the visitor may leave. */
  async #surveyForAnswer(): Promise<Survey> {
    const gateway = this.#gateway();
    const earlier = this.#visitor?.survey;
    if (earlier === undefined) return gateway.survey();
    const runs = await gateway.runs(earlier.isForOneRun);
    // A gateway that has just restarted lists no run yet.
    return runs.only === undefined ? earlier : { ...earlier, ...runs };
  }

  /** Copy examples now, and pass them to `work` after those of all earlier calls. */
  #inTurn<T>(examples: Examples, labels: Labels, work: (sent: Labelled) => Promise<T>): Promise<T> {
    // This throws outside of a web page.
    engineSettings();
    const done = Promise.all([labelled(examples, labels), this.#conversions]).then(([sent]) => work(sent));
    this.#conversions = Promise.allSettled([this.#conversions, done]).then(() => undefined);
    return done;
  }

  async #convert<M extends 'convert' | 'convertEach'>(method: M, sent: Labelled, { run, artifacts }: RunLine) {
    const { renamed, cacheBytes } = engineSettings();
    const gateway = this.#gateway();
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

  async #visitorOf(survey: Survey): Promise<Visitor> {
    const { run, has_visitors } = onlyRun(survey);
    if (!has_visitors) {
      throw new FedbusError('options', `the run ${run} has no visitors`, 'Start it with `--visitors`, or call `use`.');
    }
    if (this.#visitor !== null) return this.#visitor;
    const { Visitor } = await import('./visitor/visitor').catch(() => Promise.reject(fileMissing('client-visitor.js')));
    const owner = {
      FedbusError,
      downloadedArtifacts,
      gateway: this.#gateway(),
      settings: { ...engineSettings(this.#options.device), makeWorker },
      options: this.#options,
      ask: this.#ask.bind(this),
      show: this.#show.bind(this),
      fail: this.#fail.bind(this),
    };
    const model = await owner.gateway.model(run);
    return (this.#visitor ??= new Visitor(owner, survey, model));
  }

  async #ask(offer: Offer): Promise<boolean> {
    try {
      return (await this.#options.consent(offer)) === true;
    } catch (error) {
      throw new FedbusError('options', `\`consent\` failed: ${String(error)}`);
    }
  }

  #replaceOwn(own: Own | null): void {
    const isSameKind = own?.noun === this.#own?.noun && own?.run === this.#own?.run;
    this.#own = own;
    // Until it connects, the session looks at the examples itself.
    if (this.#tab === null) return;
    if (isSameKind) return this.#tab.apply(this.#agreed!, own);
    const wasRunning = this.#tab.view.running;
    this.#end('paused');
    if (wasRunning) this.start();
  }

  #gateway(): Gateway {
    return Gateway.at(this.#address, this.#options.token);
  }

  async #begin(settings: ReturnType<typeof engineSettings>, signal: AbortSignal): Promise<void> {
    // Return a result only while the session lasts.
    const within = async <T>(work: T): Promise<Awaited<T>> =>
      Promise.resolve(work).finally(() => signal.throwIfAborted());
    // React's strict mode starts, stops and starts again at once. Only the last start must have an effect.
    await within(sleep(0));
    const gateway = this.#gateway();
    const block = (message: string): void => this.#fail(new FedbusError('content_policy', message));
    watchPolicy(document, [gateway.url, ...Object.values(settings.renamed!)], block, signal);
    for (;;) {
      await within(this.#conversions);
      const own = this.#own;
      const survey = await within(gateway.survey());
      if (survey.only?.has_visitors) return (await within(this.#visitorOf(survey))).start(signal);
      if (survey.isOver) return this.#end('finished');
      const agreement = await within(gateway.agreement(survey.open, own));
      if (agreement === null) {
        this.#set({ phase: 'waiting' });
        await within(sleep(POLL_MS));
        continue;
      }
      if (own !== this.#own) continue;
      if (this.#agreed === null || !covers(this.#agreed, agreement)) {
        this.#set({ phase: 'asking' });
        if (!(await within(this.#ask(agreement.offer)))) return this.#end('declined');
        this.#agreed = agreement;
      }
      this.#set({ phase: 'connecting' });
      const { Visit } = await within(import('./visit').catch(() => Promise.reject(fileMissing('client-run.js'))));
      // The visitor has not agreed to examples that were added in the meantime.
      if (own !== this.#own) continue;
      this.#tab = new Visit({ ...settings, makeWorker }, this.#options, gateway, survey, this.#state.updates, {
        onState: (state) => this.#show(state),
        onOver: () => this.#end('finished'),
      });
      this.#tab.apply(this.#agreed, own);
      return this.#tab.start();
    }
  }

  #show({ error: problem = this.#state.error, ...state }: Partial<VisitState>): void {
    const found = problem && new FedbusError(problem.code, problem.message, problem.hint);
    const error = found?.message === this.#state.error?.message ? this.#state.error : found;
    if (state.phase === 'failed') this.#fail(error);
    else this.#set({ ...state, error });
    if (state.phase === 'finished') this.#end('finished');
  }

  #fail(error: unknown): void {
    this.#end('failed', error instanceof FedbusError ? error : new FedbusError('training', String(error)));
    // A page that shows only a progress bar would otherwise fail without a trace.
    console.error(error);
  }

  #end(phase: Phase, error: FedbusError | null = null): void {
    this.#session?.abort();
    this.#tab?.end();
    this.#session = this.#tab = null;
    this.#set({ phase, error });
  }

  #set(changes: Partial<ClientState>): void {
    if (Object.entries(changes).every(([key, value]) => this.#state[key as keyof ClientState] === value)) return;
    this.#state = Object.freeze({ ...this.#state, ...changes });
    // A listener may call `stop`, or throw. Neither must happen in the middle of the client's own work.
    for (const listener of this.#listeners) queueMicrotask(() => this.#listeners.has(listener) && listener());
  }
}

/** Return whether a visitor who has agreed to `given` need not be asked about `asked`. */
function covers(given: Agreement, asked: Agreement): boolean {
  const asText = ({ policy, own }: Agreement): string => JSON.stringify([policy, [...policy.pins], asked.own && own]);
  return asText(given) === asText(asked);
}

/** Create a client and start it. */
export function join(gateway: string | URL, options: ClientOptions): Client {
  const client = new Client(gateway, options);
  client.start();
  return client;
}
