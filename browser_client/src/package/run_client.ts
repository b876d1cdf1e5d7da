/**
 * The public class `Client`, with which a page takes part in a gateway's runs once its visitor has agreed.
 *
 * A session lasts from `start` to `stop`. It asks the gateway for the runs that the token may see (a `Survey`), and
 * then loads one of two classes, which does the work:
 * - `Visitor`, if the run `has_visitors`. The page gives answers to `add`, which asks for consent.
 * - `Visit`, in any other run. It trains the gateway's tasks, and also the "own" examples that the page gives to `use`.
 *   Here `#begin` asks for consent.
 *
 * `state.phase` goes from `idle` through `asking` (for consent) and `connecting`, and then alternates between `waiting`
 * and `training`. A session ends as `idle`, `paused`, `declined`, `finished` or `failed`.
 */
import { sleep } from '../objects/requests';
import { NAME } from '../schemas/generated/constants';
import { askToKeepScreenOn } from '../tab/screen_permission';
import { crashedEngines } from '../training/crashes';
import type { ClientOptions, Examples, Labels, Offer, Phase, StateWith } from './api';
import { watchPolicy } from './content_policy';
import { convertForRun } from './conversion';
import { downloadedArtifacts } from './downloaded';
import { engineSettings, imported, makeWorker } from './env';
import { FedbusError } from './errors';
import { Gateway, onlyRun, type Survey } from './gateway';
import { IDLE } from './idle';
import type { Agreement, OwnKind } from './offer';
import { labelled } from './sendable';
import type { Visit, VisitState } from './visit';
import type { Visitor } from './visitor/visitor';
import type { Converted, Labelled } from './worker/messages';

export type ClientState = StateWith<FedbusError>;

/** The examples of `use` as tensors, with the name of their `run`, and a `noun` such as "images" for the consent. */
type Own = Converted & OwnKind;

const OPTIONS: readonly (keyof ClientOptions)[] = ['token', 'consent', 'name', 'device', 'keepScreenOn'];
/** Milliseconds between two polls while a run waits for its helpers. */
const POLL_MS = 3_000;

const visitorScript = () => imported('client-visitor.js', import('./visitor/visitor'));

/** This page as a client of a gateway. Creating it starts no worker and sends no request. */
export class Client {
  readonly #address: string | URL;
  readonly #options: ClientOptions;
  readonly #listeners = new Set<() => void>();
  #state = IDLE;
  /** Lasts from `start` to `stop` or a failure. */
  #session: AbortController | null = null;
  /** Does the work in a run without visitors, after the consent. */
  #visit: Visit | null = null;
  /** Does the work in a run with visitors. Unlike `#visit`, it outlives a session, because it keeps the answers. */
  #visitor: Visitor | null = null;
  /** Counts the calls of `pause` and `stop`. `add` starts the client only if there was none while it was at work. */
  #stops = 0;
  /** The examples of the latest `use`. Each call makes a new object, so `#begin` notices a change by identity. */
  #own: Own | null = null;
  /** Resolves when all calls of `use`, `add` and `forget` so far have ended. */
  #earlierCalls: Promise<unknown> = Promise.resolve();
  /**
   * What the person has last agreed to. Its `offer` is the text that they have read, and its `policy` the least privacy
   * that tasks must have. Its `own` says which run may use their examples.
   */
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
    // A paused `Visit` keeps its session, and only has to continue.
    if (this.#session !== null) return this.#visit?.start();
    const settings = engineSettings(this.#options.device);
    this.#session = new AbortController();
    const { signal } = this.#session;
    this.#set({ phase: this.#agreed === null ? 'asking' : 'connecting', error: null });
    this.#begin(settings, signal).catch((error: unknown) => {
      if (!signal.aborted) this.#fail(error);
    });
  }

  /** Finish the current task, and take no more. In a run with visitors, leave at once. */
  pause(): void {
    this.#stops += 1;
    if (this.#visit !== null) this.#visit.pause();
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
   *
   * The examples replace those of one simulated user. For a run on a table, pass rows, or vectors that are standardised
   * with the gateway's `/runs/RUN/standardisation`. They are never used in a run that keeps a state for each user, such
   * as `scaffold`, because other visitors download these states.
   */
  async use(examples: Examples, labels: Labels): Promise<void> {
    return this.#inTurn(examples, labels, async (sent) => {
      const own = sent.examples.length > 0 ? await this.#convertOwn(sent) : null;
      this.#replaceOwn(own);
    });
  }

  /**
   * Give examples to a run with visitors: ask for consent, keep them in the browser, and start to train. Return false
   * if the visitor declines. Also add what the model got right, or the operator's figures are too low.
   *
   * With class sums, the same example does not count twice, even after `forget`. A new run with the same name deletes
   * the kept examples.
   */
  async add(examples: Examples, labels: Labels): Promise<boolean> {
    const stops = this.#stops;
    return this.#inTurn(examples, labels, async (sent) => {
      // A known run needs no request, so that an answer is stored even while the gateway is down.
      const visitor = this.#visitor ?? (await this.#visitorOf(await this.#gateway().survey()));
      // Each example is converted by itself, so that the browser can keep and delete it without the others.
      const { noun, each } = await convertForRun('convertEach', sent, this.#gateway(), visitor.survey.only!);
      const isKept = await visitor.add(noun, each);
      if (!isKept) return false;
      // A client that started before the run existed has made a `Visit`. End that session, so that the next one uses
      // the `Visitor`.
      if (this.#visit !== null) this.#end('idle');
      if (stops === this.#stops) this.start();
      return true;
    });
  }

  /** Give the kept example with this id another label, or a dropped one its label again. This needs no gateway. */
  async relabel(id: string, label: string | number): Promise<void> {
    if (this.#visitor !== null) return this.#visitor.relabel(id, label);
    await (await visitorScript()).relabelStored(id, label);
  }

  /**
   * Delete the kept example with this id, or all, also those of other runs. This needs no gateway. Consent ends with the
   * last one, and the random name stays.
   */
  async forget(id?: string): Promise<void> {
    // A later answer has to wait, or it would be deleted too.
    return this.#beforeLaterCalls(this.#forget(id));
  }

  async #forget(id?: string): Promise<void> {
    await this.#visitor?.forget(id);
    await (await visitorScript()).forgetStored(id);
  }

  /** Copy examples now, and pass them to `work` after those of all earlier calls. */
  #inTurn<T>(examples: Examples, labels: Labels, work: (sent: Labelled) => Promise<T>): Promise<T> {
    // This call is only a check: it throws outside of a web page.
    engineSettings();
    const done = Promise.all([labelled(examples, labels), this.#earlierCalls]).then(([sent]) => work(sent));
    return this.#beforeLaterCalls(done);
  }

  /** Make later calls of `use` and `add` wait for `call`, and return it. */
  #beforeLaterCalls<T>(call: Promise<T>): Promise<T> {
    this.#earlierCalls = Promise.allSettled([this.#earlierCalls, call]).then(() => undefined);
    return call;
  }

  /** Convert the examples of `use` for the only open run. Throws FedbusError if that run must not get them. */
  async #convertOwn(sent: Labelled): Promise<Own> {
    const gateway = this.#gateway();
    const [openRun, secondRun] = (await gateway.survey()).open;
    if (secondRun !== undefined) throw new FedbusError('token', 'own examples need a token for one run');
    if (!openRun?.artifacts) throw new FedbusError('no_run', 'own examples need an open run');
    if (openRun.has_visitors) throw new FedbusError('options', `the run ${openRun.run} has visitors`, 'Call `add`.');
    const converted = await convertForRun('convert', sent, gateway, openRun);
    const own = { ...converted, run: openRun.run };
    // This throws if the run's masked sums have too little noise or too few users for a person's own examples.
    await gateway.agreement([openRun], own);
    return own;
  }

  /** Return the one `Visitor` of this client. The first call loads its script. */
  async #visitorOf(survey: Survey): Promise<Visitor> {
    const { run, has_visitors } = onlyRun(survey);
    if (!has_visitors) {
      throw new FedbusError('options', `the run ${run} has no visitors`, 'Start it with `--visitors`, or call `use`.');
    }
    if (this.#visitor !== null) return this.#visitor;
    const { Visitor } = await visitorScript();
    // That script must not import this one, so it receives everything that it needs from here.
    const parent = {
      downloadedArtifacts,
      gateway: this.#gateway(),
      settings: { ...engineSettings(this.#options.device), makeWorker, crashed: await crashedEngines() },
      options: this.#options,
      ask: this.#ask.bind(this),
      show: this.#show.bind(this),
      fail: this.#fail.bind(this),
    };
    const runState = await parent.gateway.model(run);
    // The list of runs names no artifacts for a finished one.
    const only = { ...survey.only!, artifacts: runState.artifacts };
    const { model } = await parent.gateway.files(only.artifacts);
    // Another call may have created it during the awaits.
    this.#visitor ??= new Visitor(parent, { ...survey, only }, runState, model?.classes ?? []);
    return this.#visitor;
  }

  /** Call the page's `consent` option, and return whether the visitor agrees. */
  async #ask(offer: Offer): Promise<boolean> {
    try {
      const agrees = (await this.#options.consent(offer)) === true;
      if (agrees && this.#options.keepScreenOn) askToKeepScreenOn();
      return agrees;
    } catch (error) {
      throw new FedbusError('options', `\`consent\` failed: ${String(error)}`);
    }
  }

  /** Store the examples of `use`, and pass them on to a connected session. */
  #replaceOwn(own: Own | null): void {
    const isSameKind = own?.noun === this.#own?.noun && own?.run === this.#own?.run;
    this.#own = own;
    // A session that has not connected yet needs no notice, because `#begin` checks whether `#own` has changed.
    if (this.#visit === null) return;
    if (isSameKind) return this.#visit.apply(this.#agreed!, own);
    // Examples of another kind or run may need another consent, for which a new session asks.
    const wasRunning = this.#visit.view.running;
    this.#end('paused');
    if (wasRunning) this.start();
  }

  #gateway(): Gateway {
    return Gateway.at(this.#address, this.#options.token);
  }

  /** Survey the gateway, ask for consent and connect. Start over if `use` replaces the examples in the meantime. */
  async #begin(settings: ReturnType<typeof engineSettings>, signal: AbortSignal): Promise<void> {
    // Await `work`, and then throw if the session has ended in the meantime.
    const inSession = async <T>(work: T): Promise<Awaited<T>> =>
      Promise.resolve(work).finally(() => signal.throwIfAborted());
    // React's strict mode starts, stops and starts again at once. Only the last start must have an effect.
    await inSession(sleep(0));
    const gateway = this.#gateway();
    const block = (message: string): void => this.#fail(new FedbusError('content_policy', message));
    // Fail with an explanation if the page's Content Security Policy blocks the gateway, or one of the package's files.
    watchPolicy(document, [gateway.url, ...Object.values(settings.renamed!)], block, signal);
    for (;;) {
      // 1. Find out which kind of run the token opens.
      await inSession(this.#earlierCalls);
      const own = this.#own;
      const survey = await inSession(gateway.survey());
      if (survey.only?.has_visitors) {
        const visitor = await inSession(this.#visitorOf(survey));
        return visitor.start(signal);
      }
      if (survey.isOver) return this.#end('finished');

      // 2. Work out the agreement. In a protected run, it is null until the helpers have signed the terms.
      const agreement = await inSession(gateway.agreement(survey.open, own));
      if (agreement === null) {
        this.#set({ phase: 'waiting' });
        await inSession(sleep(POLL_MS));
        continue;
      }
      if (own !== this.#own) continue;

      // 3. Ask the visitor, unless their earlier agreement covers this one.
      if (this.#agreed === null || !covers(this.#agreed, agreement)) {
        this.#set({ phase: 'asking' });
        const agrees = await inSession(this.#ask(agreement.offer));
        if (!agrees) return this.#end('declined');
        this.#agreed = agreement;
      }

      // 4. Load the script that trains, and connect.
      this.#set({ phase: 'connecting' });
      const script = imported('client-run.js', import('./visit'));
      const { Visit } = await inSession(script);
      const crashed = await inSession(crashedEngines());
      // The visitor has not agreed to examples that were added in the meantime.
      if (own !== this.#own) continue;
      // The count of accepted `updates` continues from earlier sessions.
      this.#visit = new Visit(
        { ...settings, makeWorker, crashed },
        this.#options,
        gateway,
        survey,
        this.#state.updates,
        {
          onState: (state) => this.#show(state),
          onOver: () => this.#end('finished'),
        },
      );
      this.#visit.apply(this.#agreed, own);
      return this.#visit.start();
    }
  }

  /** Copy what the `Visit` or the `Visitor` reports into `state`, and end the session if it has failed or finished. */
  #show({ error: problem = this.#state.error, ...state }: Partial<VisitState>): void {
    const reported = problem && new FedbusError(problem.code, problem.message, problem.hint);
    // `#set` compares by identity. So keep the old error if the message is the same, or each report would be a change.
    const isSameProblem = reported?.message === this.#state.error?.message;
    const error = isSameProblem ? this.#state.error : reported;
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
    this.#visit?.end();
    this.#session = null;
    this.#visit = null;
    this.#set({ phase, error });
  }

  #set(changes: Partial<ClientState>): void {
    const isSame = Object.entries(changes).every(([key, value]) => this.#state[key as keyof ClientState] === value);
    if (isSame) return;
    this.#state = Object.freeze({ ...this.#state, ...changes });
    // A listener may call `stop`, or throw. Neither must happen in the middle of the client's own work.
    for (const listener of this.#listeners) {
      queueMicrotask(() => {
        if (this.#listeners.has(listener)) listener();
      });
    }
  }
}

/** Return whether a visitor who has accepted `agreed` need not be asked about `asked`. */
function covers(agreed: Agreement, asked: Agreement): boolean {
  const asText = ({ policy, own }: Agreement): string => {
    // Taking own examples away needs no consent, so they are compared only if `asked` has some.
    const comparedOwn = asked.own && own;
    // `pins`, the keys of the required helpers, are listed separately, because JSON omits the contents of a Map.
    return JSON.stringify([policy, [...policy.pins], comparedOwn]);
  };
  return asText(agreed) === asText(asked);
}

/** Create a client and start it. */
export function join(gateway: string | URL, options: ClientOptions): Client {
  const client = new Client(gateway, options);
  client.start();
  return client;
}
