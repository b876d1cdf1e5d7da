/**
 * Steers a page in a run with visitors. `Client` loads this module as `client-visitor.js`. An answer takes these steps:
 *
 * 1. `add` asks for consent, unless its state is `given` (consent_state.ts).
 * 2. The answer goes into the ledger (ledger.ts). Neither step needs the gateway.
 * 3. Each poll of the run reviews what has become of earlier updates (review.ts). After that, and after each change of
 *    the ledger, the run's `Rule` decides whether the visitor needs a place.
 * 4. The `Courier` asks for the place, computes an update, and uploads it once `#record` has noted it in the ledger.
 *
 * A `Visitor` outlives the client's sessions, each of which calls `start`.
 */
import { offerOf, readStatement } from '../../privacy/offer';
import type { SharedModel } from '../../schemas/generated/gateway';
import { joinShards } from '../../training/shards';
import type { ClientOptions, Offer, Phase, VisitorState } from '../api';
import { FedbusError } from '../errors';
import type { Gateway, Survey } from '../gateway';
import type { Agreement } from '../offer';
import type { RunLine } from '../run_line';
import { secretName, type Settings, Visit, type VisitListeners, type VisitState } from '../visit';
import type { Keepable } from '../worker/messages';
import { consentState } from './consent_state';
import { CountOnce } from './count_once';
import { Courier, type Identity, type Load } from './courier';
import { Kept, type LedgerChange, storageError } from './kept';
import { forgetLater } from './later_data';
import { type Edit, entriesOf, type Ledger } from './ledger';
import {
  addEntries,
  deleteEntries,
  noteAccepted,
  noteSent,
  notKept,
  relabel,
  type Update,
  verdictsOf,
} from './ledger_edits';
import { Polls } from './polls';
import { review } from './review';
import type { Need, Rule } from './rule';
import { type Activity, describe } from './status';
import { LEDGER_VERSION } from './stored_ledgers';
import { TrainRepeatedly } from './train_repeatedly';
import { offerFor } from './words';

export { forgetLater } from './later_data';
export { forgetStored, relabelStored, shelves } from './shelves';

/** Most examples that a browser keeps for a run. Photos of 224 × 224 pixels then take about 35 MB. */
const MAX_KEPT = 200;
/** Most classes that the ledger lists. It is written at each change, and a language model has a class for each token. */
const MAX_CLASSES = 2_000;
/** The codes of failed polls that waiting does not mend. */
const REFUSALS = ['token', 'role', 'origin_refused', 'no_run', 'run_unknown'];

/** The `Client` that has created the `Visitor`. It asks the page for consent, and reports state and errors. */
interface Parent {
  /**
   * The digests of the manifests whose models the page has already downloaded. This script must not import them from
   * client.js. That import would deadlock in a bundled page that awaits `add` at its top level.
   */
  readonly downloadedArtifacts: ReadonlySet<string>;
  readonly gateway: Gateway;
  readonly settings: Settings;
  readonly options: ClientOptions;
  ask(offer: Offer): Promise<boolean>;
  show(state: Partial<VisitState>): void;
  fail(error: unknown): void;
}

function ruleOf(line: RunLine, gateway: Gateway): Rule {
  if (line.has_class_sums) return new CountOnce(gateway.token);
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
  #run: RunLine;
  readonly #kept: Kept;
  readonly #rule: Rule;
  readonly #courier: Courier;
  /** Aborted while the client is not running. Examples can then be added and deleted, but nothing is uploaded. */
  #session = AbortSignal.abort();
  readonly #polls = new Polls(() => this.#poll());
  #hasPollFailed = false;
  /** True from an answer until the next poll, which then checks that the run is still the same. */
  #hasNewAnswers = false;
  /** The end of the queue in which changes of the ledger wait for each other. */
  #lastChange: Promise<unknown> = Promise.resolve();
  /** The number of queued changes of the ledger. `#steer` waits for 0, so that it never acts on old data. */
  #openChanges = 0;
  #shown: VisitorState | null = null;

  /**
   * The caller has checked that the token has just one run, `survey.only`. `state` is that run's state as of the last
   * poll. Its `places` are null after the run's end. `classes` are those of its model.
   */
  constructor(
    private readonly parent: Parent,
    readonly survey: Survey,
    private state: SharedModel,
    private readonly classes: readonly string[],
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
    await this.#pollAfter(this.#takeOver());
    // Polls are needed only for a visible status or a pending upload.
    await this.#polls.repeat(() => !document.hidden || this.#need !== 'none', signal);
  }

  /**
   * Ask for consent unless the visitor has given it, and keep the examples. Return false if the visitor declines.
   * `noun` names the examples in the consent, such as "images".
   */
  async add(noun: string, examples: readonly Keepable[]): Promise<boolean> {
    await this.#reread();
    if (!this.state.is_open) {
      const areKept = examples.every(({ id }) => this.#kept.contents.has(id));
      if (!areKept) throw new FedbusError('no_run', 'the run is over', 'Its model still answers.');
      await this.#edit((ledger) => addEntries(ledger, examples));
      return true;
    }
    const agreement = await this.#agreement(noun);
    if (consentState(this.#kept, agreement) !== 'given') {
      const agrees = await this.#askForConsent(agreement);
      if (!agrees) return false;
    }
    // Wait for the gateway only if there is no room. Older examples may be in a model by now, and can then be deleted.
    if (this.#kept.contents.size + examples.length > MAX_KEPT) await this.#polls.now();
    await this.#storeAnswers((before) => this.#withExamples(before, agreement, examples), examples);
    return true;
  }

  /** Give a kept example another label, or the same one again. */
  relabel(id: string, label: string | number): Promise<void> {
    return this.#storeAnswers((ledger) => {
      if (ledger === null) throw notKept();
      relabel(ledger, id, label, this.classes);
      return this.#inCharge(ledger);
    });
  }

  /** Delete one example, or all. */
  async forget(id?: string): Promise<void> {
    try {
      await this.#edit((ledger) => deleteEntries(ledger, id));
    } catch (error) {
      if (id !== undefined || (error as FedbusError).code !== 'later_format') throw error;
      await forgetLater();
      await this.#reread();
    }
  }

  #stop(): void {
    this.#courier.close();
    this.#show();
  }

  // The consent

  /** Return what the visitor has to agree to. Throws FedbusError if the run takes no answers now. */
  async #agreement(noun: string): Promise<Agreement> {
    const { run } = this.#run;
    const agreement = (): Promise<Agreement | null> => this.parent.gateway.agreement([this.#run], { run, noun });
    // Only terms that were not signed at the last check need the gateway.
    const asked = (await agreement()) ?? (await this.#checkRun().then(agreement));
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
    const identity = { version: LEDGER_VERSION, runStart: this.#run.started_at, name: this.#newName, tab: '' } as const;
    const empty = { ...identity, classes: [], round: 0, pseudonyms: [], entries: [], updates: [] };
    const ledger = this.#inCharge({ ...(before ?? empty), agreement });
    addEntries(ledger, examples);
    const excess = Math.max(0, ledger.entries.length - MAX_KEPT);
    const dispensable = this.#rule.dispensable(ledger);
    if (dispensable.length < excess) {
      throw new FedbusError('examples', `a browser keeps at most ${MAX_KEPT} examples`, 'Delete some.');
    }
    for (const { id } of dispensable.slice(0, excess)) deleteEntries(ledger, id);
    return ledger;
  }

  /** Make this the only tab of the browser that sends, and fill in what a migrated ledger lacks. Return the ledger. */
  #inCharge(ledger: Ledger): Ledger {
    ledger.tab = this.#tabId;
    ledger.classes = this.classes.length <= MAX_CLASSES ? this.classes : [];
    for (const update of ledger.updates) update.token ??= this.parent.gateway.token;
    return ledger;
  }

  #takeOver(): Promise<void> {
    return this.#editOrStop((ledger) => void this.#inCharge(ledger));
  }

  /** Resolve once answers are stored. They are sent after the next poll. */
  #storeAnswers(change: LedgerChange, added?: readonly Keepable[]): Promise<void> {
    const stored = this.#store(change, added);
    this.#hasNewAnswers = true;
    // The caller gets a failure.
    void this.#pollAfter(stored.catch(() => undefined));
    return stored;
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
  #store(change: LedgerChange, added?: readonly Keepable[]): Promise<void> {
    const store = async (): Promise<void> => {
      try {
        await this.#kept.change(change, added);
        await this.#rule.refresh(this.#kept.ledger);
      } catch (error) {
        throw error instanceof FedbusError ? error : storageError(error);
      } finally {
        this.#openChanges -= 1;
      }
      this.#polls.speedUp();
      this.#steer();
    };
    this.#openChanges += 1;
    const stored = this.#lastChange.then(store, store);
    this.#lastChange = stored;
    return stored;
  }

  // The rounds

  /** Poll after a change of the ledger. Until then, nothing new is sent, and nothing is said about the next model. */
  async #pollAfter(change: Promise<void>): Promise<void> {
    await this.#polls.after(change);
    this.#steer();
  }

  /** Fetch the state of the run, and note what has become of earlier updates. A failure is shown as an outage. */
  async #poll(): Promise<void> {
    const checksRun = this.#hasNewAnswers || this.#hasPollFailed;
    this.#hasNewAnswers = false;
    try {
      await this.#review(checksRun);
      this.#hasPollFailed = false;
    } catch (error) {
      this.#hasPollFailed = true;
      if (REFUSALS.includes((error as FedbusError).code) && !this.#session.aborted) this.parent.fail(error);
    }
    this.#steer();
  }

  async #review(checksRun: boolean): Promise<void> {
    const reviewed = review(this.parent.gateway, this.#run.run, this.#kept.ledger);
    // The check explains a failure better, so it is awaited first.
    if (checksRun) await Promise.all([this.#checkRun(), reviewed.catch(() => undefined)]);
    const { model, edit } = await reviewed;
    // Most polls bring no news, and need no transaction.
    const edited = structuredClone(this.#kept.ledger);
    if (edited !== null) edit(edited);
    if (!isEqual(edited, this.#kept.ledger)) await this.#editOrStop(edit);
    if (!isEqual(model, this.state)) this.#polls.speedUp();
    this.state = model;
  }

  /** Read the run's entry again. Throws FedbusError if this page is refused, or another run has taken the name. */
  async #checkRun(): Promise<void> {
    const { gateway } = this.parent;
    // To a page whose origin is refused, the gateway seems to be down. Only a survey tells the two apart.
    const { only } = await (this.#hasPollFailed ? gateway.survey() : gateway.runs(this.survey.isForOneRun));
    if (only?.run !== this.#run.run) return;
    if (only.started_at !== this.#run.started_at) throw new FedbusError('no_run', `the run ${only.run} is over`);
    this.#run = only;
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
      // Without the gateway, the engine's files would not load either.
      const knowsRun = this.#polls.isCurrent && !this.#hasPollFailed;
      if (courier.load === null && knowsRun) this.#askOrRest(ledger);
    } else if (!courier.isWarm) {
      // A warm courier has never connected. It only keeps the model open while the visitor reads the consent.
      courier.close();
    }
    this.#show();
  }

  /** Ask for a place, or tell the courier for how many milliseconds to keep its idle engine open. */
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
    const entries = this.#rule.batch(ledger, { ...places, round });
    if (entries.length === 0) return null;
    const verdicts = verdictsOf(ledger, entries, this.parent.gateway.token);
    const own = {
      ...ledger.agreement.own!,
      // Anybody can read a page's token.
      isPublic: true,
      sendsClassSums: this.#rule.sendsClassSums,
      shard: joinShards(entries.map(({ id }) => contents.get(id)!.shard)),
      labels: entries.map(({ index }) => index),
      verdicts,
    };
    return { entries, verdicts, own };
  }

  /**
   * Return whether an update may be uploaded, and if so note it in the ledger. Both happen in one transaction, so that
   * no other tab can send the same examples in between.
   */
  async #record(update: Update, load: Load, predictions: readonly number[]): Promise<boolean> {
    const { token } = this.parent.gateway;
    // A round can begin because the operator has dropped the one before, with these very answers.
    if (this.#kept.ledger?.round !== update.round) await this.#polls.now();
    let isAllowed = false;
    await this.#editOrStop((ledger) => {
      if (ledger.tab !== this.#tabId || ledger.round !== update.round || isOutdated(load, ledger)) return;
      // A receipt may have shown in the meantime that the server has higher totals than the update reports.
      if (!isEqual(load.verdicts, verdictsOf(ledger, load.entries, token))) return;
      isAllowed = entriesOf(ledger, load.entries).every((entry) => this.#rule.maySend(ledger, entry, update.round));
      if (isAllowed) noteSent(ledger, { ...update, token }, load, predictions);
    });
    // A transaction that has failed ends the session.
    return isAllowed && !this.#session.aborted;
  }

  /** Finish a place. `accepted` is its update if the gateway has accepted one, and otherwise null. */
  #onReturn(accepted: Update | null): Promise<void> {
    const note: Edit = (ledger) => {
      if (accepted) noteAccepted(ledger, accepted);
    };
    // The status says for how many visitors the round still waits. Until the next poll, that would include this one.
    return this.#pollAfter(this.#editOrStop(note));
  }

  // The display

  #onState(state: Partial<VisitState>): void {
    if (state.phase === 'failed') return void this.#onFailure(state);
    this.parent.show(state);
    if (this.#openChanges === 0) this.#show();
  }

  /** Report that the courier has failed, unless an outage explains that. It then tries again afterwards. */
  async #onFailure(state: Partial<VisitState>): Promise<void> {
    const session = this.#session;
    this.#courier.close();
    await this.#polls.after();
    if (!this.#hasPollFailed && !session.aborted) this.parent.show(state);
  }

  get #activity(): Activity {
    if (this.#hasPollFailed || this.#courier.hasLostConnection) return 'offline';
    return this.#courier.isSending || !this.#polls.isCurrent ? 'sending' : 'queued';
  }

  get #phase(): Phase {
    if (!this.state.is_open) return 'finished';
    if (this.#courier.load !== null) return 'training';
    return this.#courier.isConnecting ? 'connecting' : 'waiting';
  }

  /** Report the status to the page. A stopped client keeps the phase that `Client` has set. */
  #show(): void {
    const { isCurrent } = this.#polls;
    const display = describe(this.#kept, this.#rule, this.state, this.#activity, isCurrent);
    // An arrival is announced together with the news about the model. What the visitor changes shows at once.
    const isOnlyArrival = display.status.answers === 'arrived' && isEqual(labelsIn(display), labelsIn(this.#shown));
    if (!isCurrent && isOnlyArrival) return;
    // The client compares by identity, so an equal state must remain the same object.
    if (!isEqual(display, this.#shown)) this.#shown = display;
    const visitor = this.#shown;
    this.parent.show(this.#session.aborted ? { visitor } : { visitor, phase: this.#phase });
  }
}

const labelsIn = (state: VisitorState | null): unknown => state?.examples.map(({ id, label }) => [id, label]);

/** Return whether an example of a load has been deleted, or has got another label. */
const isOutdated = (load: Load | null, ledger: Ledger): boolean =>
  load !== null && entriesOf(ledger, load.entries).length < load.entries.length;
