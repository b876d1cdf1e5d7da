/**
 * Takes a site through one run, as `fedbus/tools/sites/photo_follower.py` does.
 *
 * Each duty looks at the present situation, and does what is due. So a reload, an outage and a restored coordinator
 * need no steps of their own.
 */
import type { ObjectStore } from '../../objects/store';
import { RefusalError } from '../../privacy/policy';
import { messageOf } from '../../training/engine';
import { SiteProblem } from '../core';
import { type Changes, pauseAfter } from './changes';
import { readFeed } from './feed';
import type { Learner, Photos, Scope } from './learner';
import { logOf, type Memory, type Store } from './memory';
import { keepModel, Scores } from './models';
import type { Outbox } from './outbox';
import { DeniedError, isOutage, randomId, type Requests } from './requests';
import type { Duty, RunContext } from './run_context';
import type { RunEvents } from './run_events';
import * as standing from './standing';
import { type CoordinatorState, Refusal, type Study } from './state';
import { SumsSender } from './sums';
import type { TaskSocket } from './task_socket';

/** What all runs of a tab share. */
export interface Tab {
  readonly requests: Requests;
  readonly outbox: Outbox;
  readonly socket: TaskSocket;
  readonly objects: ObjectStore;
  readonly learner: Learner;
  readonly record: Store;
  readonly changes: Changes;
  readonly photos: () => Photos | null;
  readonly onChange: () => void;
  readonly onRefusal: (refusal: Refusal) => void;
}

type DutyName = 'feed' | 'join' | 'answer' | 'request' | 'note' | 'model' | 'scores';

export class FollowedRun implements RunContext {
  readonly learner: Learner;
  readonly objects: ObjectStore;
  readonly #stopped = new AbortController();
  readonly #sums: SumsSender;
  /** A duty that has failed rests, until the owner acts. */
  readonly #failures = new Map<DutyName, unknown>();
  #events: RunEvents | null = null;
  /** Whether the feed is connected, so that the events are up to date. */
  #isLive = false;
  #isDeleted = false;
  #isRewound = false;
  #modelCount = 0;
  /** The `problem` of the last join that was posted, until the feed shows another join. */
  #told: { readonly problem: string | null; readonly after: RunEvents['joined'] } | null = null;
  /** The stamp of photos that have turned out to fill no group, for example because most are copies. */
  #tooFewAt: string | null = null;

  constructor(
    private readonly tab: Tab,
    readonly study: Study,
    private readonly scope: Scope,
    readonly memory: Memory,
  ) {
    this.learner = tab.learner;
    this.objects = tab.objects;
    this.#sums = new SumsSender(this, tab.socket);
  }

  get situation(): standing.Situation {
    const given = this.tab.photos();
    const photos = given && { ...given, areEnough: given.areEnough && given.stamp !== this.#tooFewAt };
    const events = this.#isDeleted || this.#stopped.signal.aborted ? null : this.#events;
    return { site: this.study.site, scope: this.scope, facts: this.memory.facts, events, photos };
  }

  get hasEnded(): boolean {
    return this.#isDeleted || Boolean(this.#events?.finished);
  }

  /** Whether the site has joined, and would answer a task. */
  get takesTasks(): boolean {
    return standing.mayRelease(this.situation) && this.#answer === null && this.#toldProblem === null;
  }

  get state(): Omit<CoordinatorState, 'connection' | 'refusal' | 'noStudy'> {
    const { situation } = this;
    const hasFailed = this.#failures.has('answer') || this.#failures.has('request') || this.#failures.has('join');
    const isPassing = situation.photos?.arePassing && !standing.lacksGroups(situation);
    const isStuck = hasFailed || this.hasEnded || (this.#answer !== null && !isPassing);
    const sending = standing.sendingOf(situation, this.#isLive);
    return {
      study: this.study,
      end: this.#isDeleted ? standing.DELETED : standing.endOf(this.#events),
      isRewound: this.#isRewound,
      decision: standing.decisionOf(situation),
      lacksGroups: standing.lacksGroups(situation),
      sending: sending.stage === 'sending' && isStuck ? { stage: 'unsent' } : sending,
      sentStamp: standing.heldOrigin(situation)?.stamp ?? null,
      model: situation.facts.model,
      problem: this.#problem,
    };
  }

  start(): void {
    const scores = new Scores(this);
    this.#read().catch((error: unknown) => this.#fail('feed', error));
    void this.#keepUp('join', (events) => this.#join(events));
    void this.#keepUp('answer', (events) => this.#sums.answer(events));
    void this.#keepUp('request', async (events) => (this.takesTasks ? this.#sums.request(events) : undefined));
    void this.#keepUp('note', (events) => this.#noteHeldSums(events));
    void this.#keepUp('model', (events) => keepModel(this, events));
    void this.#keepUp('scores', (events) => scores.send(events));
  }

  stop(): void {
    this.#stopped.abort();
    this.tab.changes.notify();
  }

  post(path: string, body: string, mayLeave: () => boolean): Promise<boolean> {
    return this.tab.outbox.post(logOf(this.tab.record, this.study.id), path, body, mayLeave);
  }

  // The owner's actions

  async approve(): Promise<void> {
    this.#tryAgain();
    await this.memory.store({ decision: { isApproved: true, digest: this.scope.digest } });
  }

  async send(): Promise<void> {
    if (standing.decisionOf(this.situation) !== 'approved') throw new Error('Approve the study before you send.');
    if (this.#failures.size > 0 || !standing.wishesToSend(this.situation)) this.#tryAgain();
    await this.memory.store({ wish: randomId() });
  }

  async withdraw(): Promise<void> {
    const withdrawal = { decision: { isApproved: false, digest: this.scope.digest }, wish: null };
    // It holds for this page even if the storage fails.
    this.memory.assume(withdrawal);
    this.#tryAgain();
    await this.memory.store(withdrawal);
  }

  async declareOtherPhotos(): Promise<void> {
    await this.memory.store({ otherPhotosUpTo: this.#events?.submitted.at(-1) ?? 0 });
  }

  #tryAgain(): void {
    this.#failures.clear();
    this.#sums.reset();
  }

  // The feed

  async #read(): Promise<void> {
    const { requests, onChange } = this.tab;
    const { site, run, id } = this.study;
    const onOutage = (): void => {
      this.#isLive = false;
      onChange();
    };
    const last = await readFeed({ requests, site, run, signal: this.#stopped.signal, onOutage }, (events) => {
      // A later run can have the same name.
      if (events.start?.id !== id) return true;
      this.#take(events);
      return events.finished !== null;
    });
    this.#isDeleted = last?.start?.id !== id;
    onChange();
  }

  #take(events: RunEvents): void {
    if (events !== this.#events && this.#hasLost(events)) {
      this.#isRewound = true;
      this.#tryAgain();
    }
    if (this.#modelCount !== events.models.length) {
      this.#modelCount = events.models.length;
      this.#failures.delete('model');
      this.#failures.delete('scores');
    }
    this.#events = events;
    this.#isLive = true;
    this.tab.onChange();
  }

  /** Return whether the events of a new connection lack something that this browser has seen. */
  #hasLost(events: RunEvents): boolean {
    const newest = this.#events?.ids.at(-1);
    const { model } = this.memory.facts;
    const lacksModel = model !== null && !events.models.some((other) => other.model.sha256 === model.sha256);
    return newest === undefined ? lacksModel : !events.ids.includes(newest);
  }

  // The duties

  async #keepUp(name: DutyName, duty: Duty): Promise<void> {
    const { signal } = this.#stopped;
    let outages = 0;
    while (!signal.aborted) {
      let next = this.tab.changes.next;
      try {
        const { events } = this.situation;
        if (events && this.#isLive && !this.#failures.has(name)) await duty(events);
        outages = 0;
      } catch (error) {
        if (isOutage(error)) next = pauseAfter(outages++, signal);
        else this.#fail(name, error);
      }
      await next;
    }
  }

  #fail(name: DutyName, error: unknown): void {
    if (this.#stopped.signal.aborted) return;
    if (error instanceof Refusal) return this.tab.onRefusal(error);
    const hasNoGroup = error instanceof SiteProblem && error.problem === 'few_photos' && name !== 'scores';
    if (hasNoGroup) this.#tooFewAt = this.tab.photos()?.stamp ?? null;
    else this.#failures.set(name, error);
    this.tab.onChange();
  }

  /** The gateway limits the joins of a site, so only a changed answer is sent. */
  async #join(events: RunEvents): Promise<void> {
    const problem = this.#answer;
    if (this.hasEnded || problem === this.#toldProblem) return;
    const after = events.joined;
    const body = JSON.stringify({ run: this.study.run, user: this.study.site, problem });
    if (!(await this.post('site/joined', body, () => problem === this.#answer))) return;
    this.#told = { problem, after };
    this.tab.onChange();
  }

  async #noteHeldSums({ held }: RunEvents): Promise<void> {
    const { facts } = this.memory;
    if (facts.wish !== null && !standing.wishesToSend(this.situation)) {
      this.#failures.delete('request');
      await this.memory.store({ wish: null });
    }
    if (JSON.stringify(held) !== JSON.stringify(facts.held)) await this.memory.store({ held });
  }

  /** The `problem` of the site's last join. It is undefined before the first. */
  get #toldProblem(): string | null | undefined {
    const joined = this.#events?.joined;
    return this.#told && this.#told.after === joined ? this.#told.problem : joined?.problem;
  }

  /** The `problem` with which the site should have joined. Of a refused task, only the kind leaves. */
  get #answer(): string | null {
    const answer = standing.answerOf(this.situation, this.#toldProblem ?? null);
    const failure = this.#failures.get('answer');
    if (answer !== null || failure === undefined) return answer;
    if (failure instanceof SiteProblem) return failure.problem;
    // Any other error may be over after a reload, so it must not make the run fail.
    return failure instanceof RefusalError ? 'unprotected' : 'held_back';
  }

  get #problem(): string {
    const [failure] = this.#failures.values();
    const isOver = this.hasEnded && failure instanceof DeniedError;
    if (failure === undefined || isOver) return this.#setback;
    if (failure instanceof RefusalError) return `Nothing was sent, because ${failure.message}. Tell the coordinator.`;
    if (failure instanceof DeniedError) return `The coordinator answers: ${failure.message}.`;
    return messageOf(failure);
  }

  get #setback(): string {
    const setback = this.#events?.setback;
    if (!setback || standing.wishesToSend(this.situation)) return '';
    return `Your sums of round ${setback.round} are not in the model: ${setback.reason}. You can send them again.`;
  }
}
