/**
 * Takes a site through one run, as `fedbus/sites/following/photo_follower.py` does.
 *
 * Each duty looks at the present situation, and does what is due. So a reload, an outage and a restored coordinator
 * need no special steps.
 */
import type { ObjectStore } from '../../objects/store';
import { RefusalError } from '../../privacy/policy';
import { SiteProblem } from '../core';
import type { Changes } from './changes';
import { Duties, type DutyName, failureText } from './duties';
import type { Learner, Photos, Scope } from './learner';
import { logOf, type Memory, type Store } from './memory';
import { keepModel, Scores } from './models';
import type { Outbox } from './outbox';
import { DeniedError, randomId, type Requests } from './requests';
import type { RunContext } from './run_context';
import type { RunEvents } from './run_events';
import { RunWatch } from './run_watch';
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

export class FollowedRun implements RunContext {
  readonly learner: Learner;
  readonly objects: ObjectStore;
  readonly #stopped = new AbortController();
  readonly #sums: SumsSender;
  readonly #duties: Duties;
  readonly #watch: RunWatch;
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
    const { signal } = this.#stopped;
    this.#duties = new Duties(tab.changes, signal, (name, error) => this.#fail(name, error));
    this.#watch = new RunWatch({
      ...study,
      requests: tab.requests,
      signal,
      storedModel: () => memory.facts.model,
      onRewind: () => this.#tryAgain(),
      onModel: () => {
        this.#duties.failures.delete('model');
        this.#duties.failures.delete('scores');
      },
      onChange: tab.onChange,
    });
  }

  get situation(): standing.Situation {
    const given = this.tab.photos();
    const photos = given && { ...given, areEnough: given.areEnough && given.stamp !== this.#tooFewAt };
    const events = this.#stopped.signal.aborted ? null : this.#watch.events;
    return { site: this.study.site, scope: this.scope, facts: this.memory.facts, events, photos };
  }

  get hasEnded(): boolean {
    return this.#watch.hasEnded;
  }

  /** Whether the site has joined, and would answer a task. */
  get takesTasks(): boolean {
    return standing.mayRelease(this.situation) && this.#answer === null && this.#toldProblem === null;
  }

  get state(): Omit<CoordinatorState, 'connection' | 'refusal' | 'noStudy'> {
    const { situation } = this;
    const sending = standing.sendingOf(situation, this.#watch.isLive);
    return {
      study: this.study,
      end: this.#watch.isDeleted ? standing.DELETED : standing.endOf(this.#watch.events),
      isRewound: this.#watch.isRewound,
      decision: standing.decisionOf(situation),
      lacksGroups: standing.lacksGroups(situation),
      sending: sending.stage === 'sending' && this.#isStuck ? { stage: 'unsent' } : sending,
      sentStamp: standing.heldOrigin(situation)?.stamp ?? null,
      model: situation.facts.model,
      problem: this.#problem,
    };
  }

  start(): void {
    const scores = new Scores(this);
    this.#watch.read().catch((error: unknown) => this.#fail('feed', error));
    this.#keepUp('join', (events) => this.#join(events));
    this.#keepUp('answer', (events) => this.#sums.answer(events));
    this.#keepUp('request', async (events) => (this.takesTasks ? this.#sums.request(events) : undefined));
    this.#keepUp('note', (events) => this.#noteHeldSums(events));
    this.#keepUp('model', (events) => keepModel(this, events));
    this.#keepUp('scores', (events) => scores.send(events));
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
    if (this.#duties.failures.size > 0 || !standing.wishesToSend(this.situation)) this.#tryAgain();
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
    await this.memory.store({ otherPhotosUpTo: this.#watch.events?.submitted.at(-1) ?? 0 });
  }

  #tryAgain(): void {
    this.#duties.failures.clear();
    this.#sums.reset();
  }

  // The duties

  #keepUp(name: DutyName, duty: (events: RunEvents) => Promise<void>): void {
    void this.#duties.keepUp(name, async () => {
      const { events, isLive } = this.#watch;
      if (events && isLive) await duty(events);
    });
  }

  #fail(name: DutyName, error: unknown): void {
    if (this.#stopped.signal.aborted) return;
    if (error instanceof Refusal) return this.tab.onRefusal(error);
    const hasNoGroup = error instanceof SiteProblem && error.problem === 'few_photos' && name !== 'scores';
    if (hasNoGroup) this.#tooFewAt = this.tab.photos()?.stamp ?? null;
    else this.#duties.failures.set(name, error);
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
      this.#duties.failures.delete('request');
      await this.memory.store({ wish: null });
    }
    if (JSON.stringify(held) !== JSON.stringify(facts.held)) await this.memory.store({ held });
  }

  /** The `problem` of the site's last join. It is undefined before the first. */
  get #toldProblem(): string | null | undefined {
    const joined = this.#watch.events?.joined;
    return this.#told && this.#told.after === joined ? this.#told.problem : joined?.problem;
  }

  /** The `problem` with which the site should have joined. Of a refused task, only the kind leaves. */
  get #answer(): string | null {
    const answer = standing.answerOf(this.situation, this.#toldProblem ?? null);
    const failure = this.#duties.failures.get('answer');
    if (answer !== null || failure === undefined) return answer;
    if (failure instanceof SiteProblem) return failure.problem;
    // Any other error may be over after a reload, so it must not make the run fail.
    return failure instanceof RefusalError ? 'unprotected' : 'held_back';
  }

  /** Whether a wish to send needs something from the owner. */
  get #isStuck(): boolean {
    const { failures } = this.#duties;
    if (this.hasEnded || failures.has('join') || failures.has('answer') || failures.has('request')) return true;
    const { situation } = this;
    const awaitsPhotos = situation.photos?.arePassing ?? true;
    return standing.lacksGroups(situation) || (this.#answer !== null && !awaitsPhotos);
  }

  get #problem(): string {
    const [failure] = this.#duties.failures.values();
    const isOver = this.hasEnded && failure instanceof DeniedError;
    return failure === undefined || isOver ? standing.setbackOf(this.situation) : failureText(failure);
  }
}
