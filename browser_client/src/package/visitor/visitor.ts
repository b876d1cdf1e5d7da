/**
 * Steers a page in a run with visitors. `Client` loads this module as `client-visitor.js`. An answer takes these steps:
 *
 * 1. `add` asks for consent, unless its state is `given` (consent_state.ts).
 * 2. The answer goes into the ledger (kept.ts).
 * 3. After each change of the ledger and each poll of the run, the run's `Rule` decides whether the visitor needs a
 *    place.
 * 4. The `Courier` asks for the place, computes an update, and uploads it once `#record` has noted it in the ledger.
 *
 * A `Visitor` outlives the client's sessions, each of which calls `start`.
 */
import { sleep } from '../../objects/requests';
import { offerOf, readStatement } from '../../privacy/offer';
import type { SharedModel } from '../../schemas/generated/gateway';
import { joinShards } from '../../training/shards';
import type { ClientOptions, Offer, Phase, VisitorState } from '../api';
import type { FedbusError } from '../errors';
import type { Gateway, Survey } from '../gateway';
import type { Agreement } from '../offer';
import type { RunLine } from '../run_line';
import { secretName, type Settings, Visit, type VisitListeners, type VisitState } from '../visit';
import type { Keepable } from '../worker/messages';
import { consentState } from './consent_state';
import { CountOnce } from './count_once';
import { Courier, type Identity, type Load } from './courier';
import { entriesOf, Kept, type Ledger } from './kept';
import { addEntries, deleteEntries, noteUse } from './ledger_edits';
import type { Edit, Need, Rule, Update } from './rule';
import { type Activity, describe } from './status';
import { TrainRepeatedly } from './train_repeatedly';
import { offerFor } from './words';

/** Most examples that a browser keeps for a run. Photos of 224 × 224 pixels then take about 35 MB. */
const MAX_KEPT = 200;
/** Milliseconds between two polls of the round. */
const POLL_MS = 2_000;
/** After so many intervals without a change, polling slows down by this factor. */
const QUIET_POLLS = 5;

/** The `Client` that has created the `Visitor`. It asks the page for consent, and reports state and errors. */
interface Parent {
  /**
   * This and the next value are passed in, because this script must not import client.js. That import would deadlock in
   * a bundled page that awaits `add` at its top level.
   */
  readonly FedbusError: typeof FedbusError;
  /** The digests of the manifests whose models the page has already downloaded. */
  readonly downloadedArtifacts: ReadonlySet<string>;
  readonly gateway: Gateway;
  readonly settings: Settings;
  readonly options: ClientOptions;
  ask(offer: Offer): Promise<boolean>;
  show(state: Partial<VisitState>): void;
  fail(error: unknown): void;
}

function ruleOf(line: RunLine, gateway: Gateway): Rule {
  if (line.has_class_sums) return new CountOnce(gateway.token, (...query) => gateway.receipt(line.run, ...query));
  // The terms are known once they are signed. Otherwise the rule later takes them from the consent.
  const signing = offerOf(line, readStatement);
  return new TrainRepeatedly(signing.state === 'open' ? signing.terms : null);
}

const isEqual = (first: unknown, second: unknown): boolean => JSON.stringify(first) === JSON.stringify(second);

export class Visitor {
  /** A random id of this tab. Only the tab whose id is in `ledger.tab` may send, so that no answer is sent twice. */
  readonly #tabId = secretName();
  /** The browser's name at the gateway, if the ledger does not contain one yet. */
  readonly #newName = secretName();
  /** The run's entry in the gateway's list. `run` is its name, and `started_at` tells runs with one name apart. */
  readonly #run: RunLine;
  readonly #kept: Kept;
  readonly #rule: Rule;
  readonly #courier: Courier;
  /** Aborted while the client is not running. Examples can then be added and deleted, but nothing is uploaded. */
  #session = AbortSignal.abort();
  /** The number of polling intervals since the ledger or the run has changed. */
  #quietPolls = 0;
  #hasPollFailed = false;
  /** The end of the queue in which changes of the ledger wait for each other. */
  #lastChange: Promise<unknown> = Promise.resolve();
  /** The number of queued changes of the ledger. `#steer` waits for 0, so that it never acts on old data. */
  #openChanges = 0;
  /** The number of unfinished polls that `#onReturn` has started. Meanwhile, the round's count of visitors is stale. */
  #awaitedPolls = 0;
  #shown: VisitorState | null = null;

  /**
   * The caller has checked that the token has just one run, `survey.only`. `state` is that run's state as of the last
   * poll. Its `places` are null after the run's end.
   */
  constructor(
    private readonly parent: Parent,
    readonly survey: Survey,
    private state: SharedModel,
  ) {
    this.#run = survey.only!;
    this.#kept = new Kept(parent.gateway.url + this.#run.run, this.#run.started_at);
    this.#rule = ruleOf(this.#run, parent.gateway);
    this.#courier = new Courier({
      open: (identity, listeners) => this.#openVisit(identity, listeners),
      load: (round) => this.#load(round),
      record: (update, load, predictions) => this.#record(update, load, predictions),
      onReturn: (accepted) => void this.#onReturn(accepted),
      onState: (state) => this.#onState(state),
    });
  }

  /** Send the kept examples and follow the rounds, until the session ends. */
  async start(signal: AbortSignal): Promise<void> {
    this.#session = signal;
    signal.addEventListener('abort', () => this.#stop());
    // Without an edit, this only reads the ledger again, after another tab has changed it.
    this.#kept.watch(() => void this.#editOrStop(), signal);
    // The tab that the person looks at takes over the sending.
    const onAttention = (): void => {
      if (!document.hidden) void this.#takeOver();
    };
    document.addEventListener('visibilitychange', onAttention, { signal });
    addEventListener('focus', () => void this.#takeOver(), { signal });
    this.#show();
    await this.#takeOver();
    while (!signal.aborted) {
      if (this.#isPollDue()) await this.#poll();
      await sleep(POLL_MS);
    }
  }

  /**
   * Ask for consent unless the visitor has given it, and keep the examples. Return false if the visitor declines.
   * `noun` names the examples in the consent, such as "images". `open` are the gateway's open runs now.
   */
  async add(noun: string, examples: readonly Keepable[], open: readonly RunLine[]): Promise<boolean> {
    const [agreement] = await Promise.all([this.#agreement(noun, open), this.#reread()]);
    const consent = consentState(this.#kept, agreement);
    const polled = this.#poll();
    if (consent !== 'given') {
      const agrees = await this.#askForConsent(agreement);
      if (!agrees) return false;
    }
    // Wait for the poll only if there is no room. It may show that older examples are in a model, and can be deleted.
    if (this.#kept.contents.size + examples.length > MAX_KEPT) await polled;
    await this.#store((before) => this.#withExamples(before, agreement, examples), examples);
    return true;
  }

  /** Delete one example, or all. */
  forget(id?: string): Promise<void> {
    return this.#edit((ledger) => {
      const unwanted = ledger.entries.filter((entry) => entry.id === (id ?? entry.id));
      deleteEntries(ledger, unwanted);
    });
  }

  #stop(): void {
    this.#courier.close();
    this.#show();
  }

  // The consent

  /** Return what the visitor has to agree to. Throws FedbusError if the run takes no answers now. */
  async #agreement(noun: string, open: readonly RunLine[]): Promise<Agreement> {
    const { gateway, FedbusError } = this.parent;
    const { run, started_at } = this.#run;
    const line = open.find((line) => line.run === run && line.started_at === started_at);
    if (line === undefined) throw new FedbusError('no_run', `the run ${run} is over`);
    const asked = await gateway.agreement([line], { run, noun });
    if (asked === null) throw new FedbusError('no_run', `the run ${run} waits for its helpers`);
    return { ...asked, offer: offerFor(asked, this.#rule.sendsClassSums) };
  }

  /** Return whether the visitor agrees. The model opens while they read, because that is the slowest step. */
  async #askForConsent(agreement: Agreement): Promise<boolean> {
    const { artifacts } = this.state;
    const { lingerMs } = this.#rule;
    // Open the engine only for a model that the page already has, because no large download may begin before the
    // consent.
    if (lingerMs > 0 && this.parent.downloadedArtifacts.has(artifacts.sha256)) {
      const name = this.#kept.ledger?.name ?? this.#newName;
      this.#courier.warmUp({ name, agreement }, artifacts, lingerMs);
    }
    const agrees = await this.parent.ask(agreement.offer);
    if (!agrees && this.#courier.isWarm) this.#courier.close();
    return agrees;
  }

  // The ledger

  /** Return the ledger with the new examples and their consent. Throws FedbusError if there is no room for them. */
  #withExamples(before: Ledger | null, agreement: Agreement, examples: readonly Keepable[]): Ledger {
    const empty = { runStart: this.#run.started_at, name: this.#newName, entries: [], judged: 0, corrected: 0 };
    const ledger: Ledger = { ...(before ?? empty), agreement, tab: this.#tabId };
    addEntries(ledger, examples);
    const excess = Math.max(0, ledger.entries.length - MAX_KEPT);
    const dispensable = this.#rule.dispensable(ledger);
    if (dispensable.length < excess) {
      throw new this.parent.FedbusError('examples', `a browser keeps at most ${MAX_KEPT} examples`, 'Delete some.');
    }
    deleteEntries(ledger, dispensable.slice(0, excess));
    return ledger;
  }

  /** Make this the only tab of the browser that sends. */
  #takeOver(): Promise<void> {
    return this.#editOrStop((ledger) => {
      ledger.tab = this.#tabId;
    });
  }

  /** Edit the ledger where no caller could handle a failure. A failure therefore stops the client. */
  #editOrStop(edit?: Edit): Promise<void> {
    return this.#edit(edit).catch(this.parent.fail);
  }

  /** Read what other tabs have stored. */
  #reread(): Promise<void> {
    return this.#edit();
  }

  /** Read the ledger again, and edit it if there is one. */
  #edit(edit?: Edit): Promise<void> {
    return this.#store((ledger) => {
      if (ledger !== null) edit?.(ledger);
      return ledger;
    });
  }

  /** Change what is kept after all earlier changes, and act on the result. */
  #store(change: (ledger: Ledger | null) => Ledger | null, added?: readonly Keepable[]): Promise<void> {
    const { FedbusError } = this.parent;
    const store = async (): Promise<void> => {
      try {
        await this.#kept.change(change, added);
        await this.#rule.refresh(this.#kept.ledger);
      } catch (error) {
        if (error instanceof FedbusError) throw error;
        throw new FedbusError('storage', `the browser cannot store data (${error})`, 'Allow it, or free some space.');
      } finally {
        this.#openChanges -= 1;
      }
      this.#quietPolls = 0;
      this.#steer();
    };
    this.#openChanges += 1;
    const stored = this.#lastChange.then(store, store);
    this.#lastChange = stored;
    return stored;
  }

  // The rounds

  /** Count one interval, and return whether to poll. Polls are needed only for a visible status or a pending upload. */
  #isPollDue(): boolean {
    const isWatched = this.#kept.contents.size > 0 && !document.hidden;
    if (!isWatched && this.#need === 'none') return false;
    this.#quietPolls += 1;
    return this.#quietPolls < QUIET_POLLS || this.#quietPolls % QUIET_POLLS === 0;
  }

  /** Fetch the state of the run, and note what has become of earlier updates. A failure is shown as an outage. */
  async #poll(): Promise<void> {
    try {
      const state = await this.parent.gateway.model(this.#run.run);
      const { ledger } = this.#kept;
      // An accepted upload may still miss the model, so the rule checks which ones have counted.
      const edits = ledger ? await this.#rule.review(ledger, state) : [];
      for (const edit of edits) await this.#editOrStop(edit);
      if (!isEqual(state, this.state)) this.#quietPolls = 0;
      this.state = state;
      this.#hasPollFailed = false;
    } catch {
      this.#hasPollFailed = true;
    }
    this.#steer();
  }

  get #need(): Need {
    const { ledger } = this.#kept;
    const { places } = this.state;
    return ledger && places ? this.#rule.need(ledger, places) : 'none';
  }

  /** Have the courier ask for a place exactly while there is something to send. */
  #steer(): void {
    if (this.#openChanges > 0) return;
    const courier = this.#courier;
    const { ledger } = this.#kept;
    const isInCharge = ledger?.tab === this.#tabId && ledger.entries.length > 0 && !this.#session.aborted;
    if (isInCharge) {
      // Closing gives the place back.
      if (isOutdated(courier.load, ledger)) courier.close();
      if (courier.load === null) this.#askOrRest(ledger);
    } else if (!courier.isWarm) {
      // A warm courier has never connected. It only keeps the model open while the visitor reads the consent.
      courier.close();
    }
    this.#show();
  }

  /** Ask for a place, or tell the courier for how many milliseconds to keep its idle engine and connection open. */
  #askOrRest(ledger: Ledger): void {
    switch (this.#need) {
      case 'now':
        return this.#courier.ask(ledger);
      case 'later':
        // Answers wait for a later round, so stay ready for however long that takes.
        return this.#courier.rest(Infinity);
      case 'none':
        return this.#courier.rest(this.#rule.lingerMs);
    }
  }

  // The courier calls the first of these methods when it has no `Visit`, and the others in order for each place

  /** Create the courier's `Visit`, which refuses tasks that break the agreement. */
  #openVisit({ name, agreement }: Identity, listeners: VisitListeners): Visit {
    const { gateway } = this.parent;
    // A client normally measures the device's speed first. That would take longer than the sums of a few examples.
    const settings = { ...this.parent.settings, isVisitor: true, skipsMeasuring: this.#rule.sendsClassSums };
    const options = { ...this.parent.options, name };
    const visit = new Visit(settings, options, gateway, this.survey, this.#courier.updates, listeners);
    visit.follow(agreement.policy);
    return visit;
  }

  /** Return the examples for a place in this round, or null if there is nothing to send any more. */
  #load(round: number): Load | null {
    const { ledger, contents } = this.#kept;
    const { places } = this.state;
    if (ledger === null || places === null) return null;
    // Copy the entries, so that `isOutdated` can later compare them with a ledger that is edited in place.
    const entries = structuredClone(this.#rule.batch(ledger, { ...places, round }));
    if (entries.length === 0) return null;
    const { judged, corrected } = ledger;
    const own = {
      ...ledger.agreement.own!,
      // Anybody can read a page's token.
      isPublic: true,
      sendsClassSums: this.#rule.sendsClassSums,
      shard: joinShards(entries.map(({ id }) => contents.get(id)!.shard)),
      labels: entries.map(({ index }) => index),
      verdicts: { wasWrong: entries.map(({ wasWrong }) => wasWrong), judged, corrected },
    };
    return { entries, own };
  }

  /**
   * Return whether an update may be uploaded, and if so note it in the ledger. Both happen in one transaction, so that
   * no other tab can send the same examples in between.
   */
  async #record(update: Update, load: Load, predictions: readonly number[]): Promise<boolean> {
    let isAllowed = false;
    await this.#editOrStop((ledger) => {
      if (ledger.tab !== this.#tabId || isOutdated(load, ledger)) return;
      isAllowed = entriesOf(ledger, load.entries).every((entry) => this.#rule.maySend(ledger, entry, update.round));
      if (!isAllowed) return;
      noteUse(ledger, load.entries, update.round, predictions);
      this.#rule.noteSent(ledger, update);
    });
    // A transaction that has failed ends the session.
    return isAllowed && !this.#session.aborted;
  }

  /** Finish a place. `accepted` is its update if the gateway has accepted one, and otherwise null. */
  async #onReturn(accepted: Update | null): Promise<void> {
    // The status says for how many visitors the round still waits. Until the next poll, that number would include this
    // visitor, so `#show` holds it back.
    this.#awaitedPolls += 1;
    const noted = this.#editOrStop((ledger) => {
      if (accepted) this.#rule.noteAccepted(ledger, accepted);
    });
    await Promise.all([noted, this.#poll()]);
    this.#awaitedPolls -= 1;
    this.#steer();
  }

  // The display

  #onState(state: Partial<VisitState>): void {
    this.parent.show(state);
    if (this.#openChanges === 0) this.#show();
  }

  get #activity(): Activity {
    if (this.#hasPollFailed || this.#courier.hasLostConnection) return 'offline';
    return this.#courier.isSending ? 'sending' : 'queued';
  }

  get #phase(): Phase {
    if (!this.state.is_open) return 'finished';
    if (this.#courier.load !== null) return 'training';
    return this.#courier.isConnecting ? 'connecting' : 'waiting';
  }

  /** Report the status to the page. A stopped client keeps the phase that `Client` has set. */
  #show(): void {
    const display = describe(this.#kept, this.#rule, this.state, this.#activity);
    const isModelStatusStale = this.#awaitedPolls > 0 && display.status.model !== null;
    if (isModelStatusStale) return;
    // The client compares by identity, so an equal state must remain the same object.
    if (!isEqual(display, this.#shown)) this.#shown = display;
    const visitor = this.#shown;
    this.parent.show(this.#session.aborted ? { visitor } : { visitor, phase: this.#phase });
  }
}

/** Return whether an example of a load has been deleted, or has got another label. */
const isOutdated = (load: Load | null, ledger: Ledger): boolean =>
  load !== null && entriesOf(ledger, load.entries).length < load.entries.length;
