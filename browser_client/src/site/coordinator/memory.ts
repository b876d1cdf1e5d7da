/** What the protocol stores about one run, with a copy in memory. The shapes are part of the database's format. */
import type { SiteRecord } from '../storage/record';
import type { RunRecord } from '../storage/run_record';
import type { Sums } from './learner';
import type { HeldSums } from './run_events';
import type { Log, SentEntry } from './sent_log';
import type { SharedModel } from './state';

/** What the protocol uses of the site's record. */
export interface Store extends Pick<SiteRecord, 'keep' | 'kept'> {
  run<F extends object, Sent>(start: string): Pick<RunRecord<F, Sent>, 'get' | 'set' | 'sent'>;
}

/** Where some sums come from. */
export interface Origin {
  /** The SHA-256 of the sums, before any masks. */
  readonly digest: string;
  readonly stamp: string;
  /** The owner's wish to send that was open when they were computed. */
  readonly wish: string | null;
}

export interface Facts {
  /** `digest` is that of the terms which the owner has read. */
  readonly decision: { readonly isApproved: boolean; readonly digest: string } | null;
  /** The digests of the tasks that the approval has covered so far, and of the scored models. */
  readonly usedTasks: readonly string[];
  readonly usedModels: readonly string[];
  /** All tasks that were ever answered, by their digest, with their rounds. */
  readonly answered: Readonly<Record<string, number>>;
  readonly lastSums: (Sums & Origin) | null;
  /** By round, for the sums that the coordinator holds and for later ones. */
  readonly origins: Readonly<Record<number, Origin>>;
  /** A random ID for each time that the owner asks to send, until that is done. */
  readonly wish: string | null;
  /** The owner has stated that sums from elsewhere, up to this round, are those of other photos. */
  readonly otherPhotosUpTo: number;
  /** A copy from the run's events, for a page that opens without a connection. */
  readonly held: HeldSums | null;
  readonly model: SharedModel | null;
}

const NO_FACTS: Facts = {
  decision: null,
  usedTasks: [],
  usedModels: [],
  answered: {},
  lastSums: null,
  origins: {},
  wish: null,
  otherPhotosUpTo: 0,
  held: null,
  model: null,
};
const namesIn = (facts: Partial<Facts>) => Object.keys(facts) as (keyof Facts)[];

/** Return the log of the run whose start has this ID. */
export const logOf =
  (store: Store, start: string): Log =>
  (to, message) =>
    store.run<Facts, SentEntry>(start).set({}, { sent: { time: new Date().toISOString(), to, message } });

export class Memory {
  private constructor(
    private readonly record: Pick<RunRecord<Facts, SentEntry>, 'set'>,
    public facts: Facts,
    private readonly onChange: () => void,
  ) {}

  static async load(store: Store, start: string, onChange: () => void): Promise<Memory> {
    const record = store.run<Facts, SentEntry>(start);
    const read = async (name: keyof Facts) => [name, (await record.get(name)) ?? NO_FACTS[name]];
    const facts = Object.fromEntries(await Promise.all(namesIn(NO_FACTS).map(read))) as Facts;
    return new Memory(record, facts, onChange);
  }

  /** Change facts for this page only. */
  assume(changes: Partial<Facts>): void {
    this.facts = { ...this.facts, ...changes };
    this.onChange();
  }

  /** Change facts at once, and resolve when they are on the disk. If that fails, take the change back. */
  async store(changes: Partial<Facts>): Promise<void> {
    const before = this.facts;
    // This write precedes any entry of the log that the change leads to.
    const stored = this.record.set(changes);
    this.assume(changes);
    try {
      await stored;
    } catch (error) {
      const unchanged = namesIn(changes).filter((name) => this.facts[name] === changes[name]);
      this.assume(Object.fromEntries(unchanged.map((name) => [name, before[name]])));
      throw error;
    }
  }
}
