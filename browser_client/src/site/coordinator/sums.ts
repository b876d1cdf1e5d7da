/** Answers the site's tasks, and requests a round when the owner wants to send and none is open. */
import { sha256Hex } from '../../objects/digest';
import { parseJson } from '../../schemas/checks';
import { type Task, TaskSpec } from '../../schemas/generated/protocol';
import type { Sums } from './learner';
import type { Origin } from './memory';
import { bytesOfSums, pack, promisesFor } from './packing';
import { CONFLICT, DeniedError, outage } from './requests';
import { type RunContext, useApproval } from './run_context';
import { identityOf, type RunEvents } from './run_events';
import { heldOrigin, mayCompute, mayRelease, wishesToSend } from './standing';
import type { TaskSocket } from './task_socket';

/** Rounds that one wish may request. If all end without the site's sums, more would only use up the run. */
const MAX_REQUESTS = 3;

export class SumsSender {
  /** The sums that were computed last. The task of a requested round gets them, unless labels have come since. */
  #computed: (Sums & Pick<Origin, 'digest'>) | null = null;
  #requests = 0;
  /** The last round that the gateway has granted, and the last open one during which it has refused a request. */
  #requested = 0;
  #awaited = 0;

  constructor(
    private readonly run: RunContext,
    private readonly socket: TaskSocket,
  ) {}

  /** Forget the earlier requests, because the owner asks again or the rounds have other numbers now. */
  reset(): void {
    this.#requests = 0;
    this.#requested = 0;
    this.#awaited = 0;
  }

  /** Answer the task that the socket holds. */
  async answer(events: RunEvents): Promise<void> {
    const assignment = this.socket.unanswered;
    if (assignment === null || !mayCompute(this.run.situation)) return;
    const { task } = assignment;
    // A task can arrive before the events that precede it, such as sums from another device.
    if (!events.tasks.has(identityOf(task))) return;
    const { learner, objects } = this.run;
    const spec = await objects.get(task.spec);
    const { terms, statements } = await promisesFor(task, parseJson(spec, TaskSpec, 'spec'));
    const digest = await learner.admit(task, spec, statements);
    if (!mayCompute(this.run.situation)) return;
    await useApproval(this.run, 'usedTasks', digest);
    const packed = await pack(await this.#storedSumsFor(task, digest, events), task, terms);
    if (mayRelease(this.run.situation)) this.socket.answer(assignment, packed);
  }

  /** A repeated task gets the last sums again. With new ones each time, a coordinator could watch each label arrive. */
  async #storedSumsFor({ round }: Task, task: string, events: RunEvents): Promise<Sums> {
    const { memory } = this.run;
    const { answered, lastSums, wish } = memory.facts;
    const sums = lastSums !== null && task in answered ? lastSums : { ...(await this.#latest()), wish };
    const origin = { digest: sums.digest, stamp: sums.stamp, wish: sums.wish };
    const needed = Object.entries(memory.facts.origins).filter(([number]) => events.needsSumsOf(Number(number)));
    const origins = { ...Object.fromEntries(needed), [round]: origin };
    await memory.store({ answered: { ...answered, [task]: round }, lastSums: sums, origins });
    return sums;
  }

  async #latest(): Promise<Sums & Pick<Origin, 'digest'>> {
    if (this.#computed === null || this.#computed.stamp !== this.run.situation.photos?.stamp) {
      const { sums, examples, stamp } = await this.run.learner.sums();
      const computed = { sums, examples, stamp };
      this.#computed = { ...computed, digest: await sha256Hex(bytesOfSums(computed)) };
    }
    return this.#computed;
  }

  /** Get the owner's labels into a round. The site must have joined. */
  async request(events: RunEvents): Promise<void> {
    // Without the socket, the round would end before its task arrives.
    const isWanted = (): boolean =>
      this.socket.isOpen && mayCompute(this.run.situation) && wishesToSend(this.run.situation);
    // An owed task, or that of the requested round, gets the labels.
    const isUnderWay = (): boolean => events.owed !== null || this.#requested > events.ended;
    if (!isWanted() || isUnderWay() || (await this.#isUnchanged(events)) || isUnderWay()) return;
    const next = events.ended + 1;
    if (this.#awaited === next) return;
    if (events.setback?.round === this.#requested || this.#requests >= MAX_REQUESTS) {
      const reason = events.setback?.reason ?? 'the rounds have ended without them';
      throw new Error(`Your summary is not in the model: ${reason}. Send it again, or tell the coordinator.`);
    }
    try {
      // While a round is open, a request makes the gateway end it sooner.
      if (!(await this.run.post('site/rounds', JSON.stringify({ run: this.run.study.run }), isWanted))) return;
      this.#requests += 1;
      this.#requested = next;
    } catch (error) {
      if (!(error instanceof DeniedError && error.status === CONFLICT)) throw error;
      // If the feed shows no open round yet, ask again after a pause.
      if (events.ended < next && !events.hasOpenRound) throw outage();
      this.#awaited = next;
    }
  }

  /** Return whether the coordinator holds the very sums of the present labels, and if so note that. */
  async #isUnchanged(events: RunEvents): Promise<boolean> {
    const { memory } = this.run;
    const { wish } = memory.facts;
    const { digest, stamp } = await this.#latest();
    if (events.held === null || heldOrigin(this.run.situation)?.digest !== digest) return false;
    await memory.store({ origins: { ...memory.facts.origins, [events.held.round]: { digest, stamp, wish } } });
    return true;
  }
}
