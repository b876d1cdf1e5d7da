/** A page in a run with visitors: keeps the visitor's examples, and trains them whenever a round has a place. */
import type { ActiveTask } from '../../gateway/client';
import { sleep } from '../../objects/requests';
import { offerOf, readStatement } from '../../privacy/offer';
import { decideClaim, usedRounds } from '../../privacy/own_rounds';
import type { Terms } from '../../privacy/policy';
import type { SharedModel } from '../../schemas/generated/gateway';
import { joinShards } from '../../training/safetensors';
import type { ClientOptions, Offer, VisitorState } from '../api';
import type { FedbusError } from '../errors';
import type { Gateway, RunLine, Survey } from '../offer';
import { secretName, type Settings, Visit, type VisitState } from '../visit';
import type { Keepable } from '../worker/messages';
import { type Entry, Kept, type Ledger, nextEntries } from './kept';
import { offerFor, statusOf } from './words';

/** Most examples that a browser keeps for a run. Photos of 224 × 224 pixels then take about 35 MB. */
const MAX_KEPT = 200;
/** Milliseconds between two polls of the round. */
const POLL_MS = 2_000;
/** After so many polls without a change, only one in so many is sent. */
const QUIET_POLLS = 5;

/** The client for which a visitor works. */
interface Owner {
  /** An import of client.js would never end in a bundled page that awaits `add` at its top level. */
  readonly FedbusError: typeof FedbusError;
  readonly gateway: Gateway;
  readonly settings: Settings;
  readonly options: ClientOptions;
  ask(offer: Offer): Promise<boolean>;
  show(state: Partial<VisitState>): void;
  fail(error: unknown): void;
}

export class Visitor {
  readonly #id = secretName();
  readonly #run: RunLine;
  readonly #kept: Kept;
  #session = AbortSignal.abort();
  #tab: Visit | null = null;
  /** The examples that the tab has. They stay the same while it holds a place. */
  #batch: readonly Entry[] = [];
  /** The latest task whose upload has begun. */
  #sent: ActiveTask | null = null;
  /** The rounds of a protected run in which this browser has trained. */
  #claimed: readonly number[] = [];
  #updates = 0;
  #quietPolls = 0;
  #changes: Promise<unknown> = Promise.resolve();
  /** The number of changes that the next decision has to wait for. */
  #unfinished = 0;
  #shown: VisitorState | null = null;

  constructor(
    private readonly owner: Owner,
    private readonly survey: Survey,
    private model: SharedModel,
  ) {
    this.#run = survey.only!;
    this.#kept = new Kept(owner.gateway.url + this.#run.run, this.#run.started_at);
  }

  /** Train the kept examples and follow the rounds, until the session ends. */
  async start(signal: AbortSignal): Promise<void> {
    this.#session = signal;
    this.#kept.watch(() => this.#note(), signal);
    signal.addEventListener('abort', () => (this.#endTab(), this.#show()));
    const takeOver = (): void => this.#note((ledger) => (ledger.tab = this.#id));
    document.addEventListener('visibilitychange', () => document.hidden || takeOver(), { signal });
    addEventListener('focus', takeOver, { signal });
    this.#show();
    takeOver();
    for (; !signal.aborted; await sleep(POLL_MS)) {
      const isWatched = this.#tab !== null || (this.#kept.contents.size > 0 && !document.hidden);
      if (isWatched && (++this.#quietPolls < QUIET_POLLS || this.#quietPolls % QUIET_POLLS === 0)) await this.#poll();
    }
  }

  /** Ask for consent unless the visitor has given it, and keep the examples. Return whether they are kept. */
  async add(noun: string, examples: readonly Keepable[]): Promise<boolean> {
    const { gateway, FedbusError } = this.owner;
    const { run, started_at: runStart } = this.#run;
    const [{ open }] = await Promise.all([gateway.runs(true), this.#poll(), this.#store((ledger) => ledger)]);
    const line = open.find((line) => line.run === run && line.started_at === runStart);
    const asked = line && (await gateway.agreement([line], { run, noun }));
    if (!asked) throw new FedbusError('no_run', `the run ${run} ${line ? 'waits for its helpers' : 'is over'}`);
    const agreement = { ...asked, offer: offerFor(asked) };
    const hasAgreed =
      this.#kept.contents.size > 0 && JSON.stringify(agreement) === JSON.stringify(this.#kept.ledger?.agreement);
    if (!hasAgreed && !(await this.owner.ask(agreement.offer))) return false;
    await this.#store((ledger) => {
      const entries = new Map(ledger?.entries.map((entry) => [entry.id, entry]));
      for (const { id, label, index } of examples) {
        const same = entries.get(id);
        // The same example counts anew only with another label.
        if (same?.index === index) continue;
        entries.set(id, { id, label, index, rounds: [], countedIn: null, wasWrong: same?.wasWrong ?? null });
      }
      if (entries.size > MAX_KEPT) {
        throw new FedbusError('examples', `a browser keeps at most ${MAX_KEPT} examples`, 'Delete some.');
      }
      const first = { runStart, name: secretName(), judged: 0, corrected: 0 };
      return { ...(ledger ?? first), agreement, tab: this.#id, entries: [...entries.values()] };
    }, examples);
    return true;
  }

  /** Delete one example, or all. */
  forget(id?: string): Promise<void> {
    return this.#store(
      (ledger) => ledger && { ...ledger, entries: ledger.entries.filter((entry) => entry.id !== (id ?? entry.id)) },
    );
  }

  async #poll(): Promise<void> {
    const before = JSON.stringify(this.model);
    this.model = await this.owner.gateway.model(this.#run.run).catch(() => this.model);
    if (JSON.stringify(this.model) !== before) this.#quietPolls = 0;
    this.#steer();
  }

  /** Read the ledger again, and edit it if there is one. A failure stops the client. */
  #note(edit?: (ledger: Ledger) => unknown): void {
    this.#store((ledger) => ledger && (edit?.(ledger), ledger)).catch(this.owner.fail);
  }

  /** Change what is kept after all earlier changes, and act on the result. */
  #store(edit: (ledger: Ledger | null) => Ledger | null, added?: readonly Keepable[]): Promise<void> {
    const { FedbusError } = this.owner;
    this.#unfinished += 1;
    const store = async (): Promise<void> => {
      try {
        await this.#kept.change(edit, added);
        if (this.#terms) this.#claimed = await usedRounds(this.#terms);
      } catch (error) {
        if (error instanceof FedbusError) throw error;
        throw new FedbusError('storage', `the browser cannot store data (${error})`, 'Allow it, or free some space.');
      } finally {
        this.#unfinished -= 1;
      }
      this.#quietPolls = 0;
      this.#steer();
    };
    return (this.#changes = this.#changes.then(store, store));
  }

  get #isBusy(): boolean {
    return this.#tab !== null && (this.#tab.view.current !== null || this.#tab.view.uploads.length > 0);
  }

  /** The terms of a protected run. Their limit also holds for a visitor who has deleted their examples. */
  get #terms(): Terms | null {
    const offer = offerOf(this.#run, readStatement);
    return this.#kept.ledger?.agreement.own!.terms ?? (offer.state === 'open' ? offer.terms : null);
  }

  /** What a protected run's terms say about training in the open round. */
  get #claim(): ReturnType<typeof decideClaim> {
    const terms = this.#terms;
    return terms ? decideClaim(this.#claimed, this.model.places?.round ?? 0, terms) : 'granted';
  }

  /** Have a tab ask for a place exactly while there is something to train. */
  #steer(): void {
    if (this.#unfinished > 0) return;
    const { ledger } = this.#kept;
    const isOurs = ledger?.tab === this.#id && !this.#session.aborted;
    if (!isOurs || (this.#isBusy && this.#ofBatch(ledger).includes(undefined))) this.#endTab();
    if (isOurs && !this.#isBusy) {
      const batch = nextEntries(ledger.entries, this.#claim === 'spent' ? 0 : (this.model.places?.max_examples ?? 0));
      if (batch.length === 0) this.#endTab();
      else this.#offer(ledger, batch);
    }
    this.#show();
  }

  /** Return the ledger's entry for each example of a batch, or undefined if it was deleted or has another label. */
  #ofBatch({ entries }: Ledger, batch = this.#batch): (Entry | undefined)[] {
    return batch.map(({ id, index }) => entries.find((entry) => entry.id === id && entry.index === index));
  }

  #offer({ name, agreement, judged, corrected }: Ledger, batch: readonly Entry[]): void {
    const { settings, options, gateway } = this.owner;
    if (this.#tab === null) {
      const onState = (state: VisitState): void => this.#onState(state);
      this.#tab = new Visit(
        { ...settings, isVisitor: true },
        { ...options, name },
        gateway,
        this.survey,
        this.#updates,
        { onState },
      );
      this.#tab.follow(agreement.policy);
    }
    const tab = this.#tab;
    if (JSON.stringify(batch) !== JSON.stringify(this.#batch)) {
      this.#batch = structuredClone(batch);
      tab.trainOn({
        ...agreement.own!,
        isPublic: true,
        shard: joinShards(batch.map(({ id }) => this.#kept.contents.get(id)!.shard)),
        labels: batch.map(({ index }) => index),
        verdicts: { wasWrong: batch.map(({ wasWrong }) => wasWrong), judged, corrected },
      });
    }
    if (!tab.view.running && this.#claim === 'granted') tab.start();
  }

  #onState({ phase, error, ...state }: VisitState): void {
    // The ledger says which of two tabs continues.
    if (error?.code === 'replaced') return this.#endTab();
    if (phase === 'failed') return this.owner.show({ phase, error });
    const { current, shown, running } = this.#tab!.view;
    // The next request must wait until the examples of this place are counted.
    if (current !== null && running) return this.#tab!.pause();
    const isAccepted = state.updates! > this.#updates;
    this.#updates = state.updates!;
    if (shown?.stage === 'uploading' && this.#isBusy && current === null && shown !== this.#sent) this.#noteSent(shown);
    else if (isAccepted) this.#noteAccepted();
    else if (!running && !this.#isBusy) this.#note();
    this.owner.show({ ...state, ...((error || isAccepted) && { error }) });
    if (this.#unfinished === 0) this.#show();
  }

  #noteSent(sent: ActiveTask): void {
    const batch = this.#batch;
    this.#sent = sent;
    this.#note((ledger) => {
      for (const [at, entry] of this.#ofBatch(ledger, batch).entries()) {
        const wasWrong = sent.predictions[at] !== batch[at]!.index;
        if (batch[at]!.wasWrong === null) {
          ledger.judged += 1;
          ledger.corrected += Number(wasWrong);
        }
        if (entry === undefined) continue;
        entry.rounds = [...new Set(entry.rounds).add(sent.task.round)];
        entry.wasWrong ??= wasWrong;
      }
    });
  }

  #noteAccepted(): void {
    const [batch, { round }] = [this.#batch, this.#sent!.task];
    this.#note((ledger) => this.#ofBatch(ledger, batch).forEach((entry) => entry && (entry.countedIn ??= round)));
    // The number of missing visitors must not include this one, so nothing is shown before the poll.
    this.#unfinished += 1;
    void this.#poll().then(() => ((this.#unfinished -= 1), this.#steer()));
  }

  #endTab(): void {
    this.#tab?.end();
    this.#tab = null;
    this.#batch = [];
  }

  #show(): void {
    const { round, places, is_open } = this.model;
    const entries = this.#kept.ledger?.entries ?? [];
    const isSpent = this.#claim === 'spent';
    const state = {
      text: this.#isBusy ? 'Your device is training the model…' : statusOf(entries, this.model, isSpent),
      examples: entries.map(({ id, label, countedIn }) => {
        const { example } = this.#kept.contents.get(id)!;
        return {
          id,
          label,
          counted: countedIn !== null,
          example: example instanceof ArrayBuffer ? pictureOf(example) : example,
        };
      }),
      missing: places ? places.count - places.taken : 0,
      model: round,
      open: is_open && !isSpent,
    };
    if (JSON.stringify(state) !== JSON.stringify(this.#shown)) this.#shown = state;
    const isConnecting = this.#tab?.state === 'connecting';
    const phase = !is_open ? 'finished' : this.#isBusy ? 'training' : isConnecting ? 'connecting' : 'waiting';
    this.owner.show({ visitor: this.#shown, ...(!this.#session.aborted && { phase }) });
  }
}

/** Pictures are stored as bytes, because Safari's private windows store no Blob. */
const pictures = new WeakMap<ArrayBuffer, Blob>();
const pictureOf = (bytes: ArrayBuffer): Blob =>
  pictures.get(bytes) ?? pictures.set(bytes, new Blob([bytes])).get(bytes)!;
