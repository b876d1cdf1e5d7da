/** What a site knows from the events of one run. Its feed has no tasks, updates or answers of other sites. */
import { type Entry, fullData, type KnownEvent } from '../../runs/entry';
import { anything } from '../../schemas/checks';
import { NO_FAULT } from '../../schemas/generated/constants';
import type { ModelPublished, RunFinished, RunStarted, UserJoined } from '../../schemas/generated/events';
import { Task } from '../../schemas/generated/protocol';

/** Return a text that is equal for two tasks if they ask for the same. */
export const identityOf = ({ round, spec, seed, state }: Task): string =>
  [round, spec.sha256, seed, state?.sha256 ?? ''].join(' ');

/** The site's newest sums that the coordinator holds. */
export interface HeldSums {
  readonly round: number;
  /** The round of the first model that has them, or null while their round is open. */
  readonly modelRound: number | null;
}

export class RunEvents {
  /** The IDs of all events, in their order. */
  readonly ids: string[] = [];
  /** `whole` has the fields that the check of `data` drops. */
  start: { readonly id: string; readonly data: RunStarted; readonly whole: unknown } | null = null;
  finished: RunFinished | null = null;
  /** The site's latest join. */
  joined: UserJoined | null = null;
  readonly models: ModelPublished[] = [];
  /** The rounds whose models the site has scored, or need not score. */
  readonly scored = new Set<number>();
  /** The identities of the site's tasks. */
  readonly tasks = new Set<string>();
  /** The rounds in which the coordinator has accepted sums of the site. */
  readonly submitted: number[] = [];
  /** The newest round that was requested, and the newest that has ended. */
  requested = 0;
  ended = 0;
  /** Whether the site's sums alone cannot end the newest round. */
  needsOthers = false;
  /** The round whose task the site has yet to answer, or null. */
  owed: number | null = null;
  /** Why the newest round has failed or rejected the site's sums. */
  setback: { readonly round: number; readonly reason: string } | null = null;
  /** The round of the sums that wait for their model. */
  #pending: number | null = null;
  #included: HeldSums | null = null;

  constructor(private readonly site: string) {}

  get held(): HeldSums | null {
    return this.#pending === null ? this.#included : { round: this.#pending, modelRound: null };
  }

  get hasOpenRound(): boolean {
    return this.requested > this.ended;
  }

  /** Return whether the sums of this round are in the newest model, or may get into the next. */
  needsSumsOf(round: number): boolean {
    return round === this.#included?.round || round === this.#pending;
  }

  add(entry: Entry): void {
    this.ids.push(entry.id);
    if (entry.event !== null) this.#fold(entry.event, entry);
  }

  #fold({ type, data }: KnownEvent, entry: Entry): void {
    switch (type) {
      case 'fedbus.run.started':
        this.start ??= { id: entry.id, data, whole: fullData(entry, anything) };
        break;
      case 'fedbus.user.joined':
        this.joined = data;
        break;
      case 'fedbus.round.started':
        this.requested = Math.max(this.requested, data.round);
        break;
      case 'fedbus.round.planned':
        this.needsOthers = data.protection !== null || data.quorum > 1;
        break;
      case 'fedbus.task.assigned':
        this.tasks.add(identityOf(fullData(entry, Task)));
        this.owed = data.round;
        break;
      case 'fedbus.update.submitted':
        this.submitted.push(data.round);
        this.owed = null;
        this.setback = null;
        if (data.round > this.ended) this.#pending = data.round;
        break;
      case 'fedbus.update.rejected':
        if (data.drops_sums) this.#included = null;
        if (data.code === 'refused') this.owed = null;
        else if (!NO_FAULT.includes(data.code)) this.setback = data;
        break;
      case 'fedbus.model.published':
        this.#addModel(data);
        break;
      case 'fedbus.round.failed':
        if (this.#pending !== null) this.setback = data;
        this.#endRound(data.round);
        break;
      case 'fedbus.user.evaluated':
        this.scored.add(data.round);
        break;
      case 'fedbus.run.finished':
        this.finished = data;
        this.#endRound(this.requested);
        break;
    }
  }

  #addModel(model: ModelPublished): void {
    this.models.push(model);
    if (!model.head?.sites.includes(this.site)) this.#included = null;
    else if (this.#pending !== null) this.#included = { round: this.#pending, modelRound: model.round };
    this.#endRound(model.round);
  }

  #endRound(round: number): void {
    this.ended = Math.max(this.ended, round);
    this.owed = null;
    this.#pending = null;
  }
}
