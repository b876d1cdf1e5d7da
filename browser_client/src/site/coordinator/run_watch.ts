/** Keeps the events of a study up to date, and notices if the coordinator deletes the run or goes back to a backup. */
import { type FeedOptions, readFeed } from './feed';
import type { RunEvents } from './run_events';
import type { SharedModel } from './state';

export interface WatchOptions extends Omit<FeedOptions, 'onOutage'> {
  /** The ID of the run's start. */
  readonly id: string;
  readonly storedModel: () => SharedModel | null;
  readonly onRewind: () => void;
  readonly onModel: () => void;
  readonly onChange: () => void;
}

export class RunWatch {
  /** Null until the feed was read, and after the run's deletion. */
  events: RunEvents | null = null;
  /** Whether the feed is connected, so that the events are up to date. */
  isLive = false;
  isDeleted = false;
  isRewound = false;
  #modelCount = 0;

  constructor(private readonly options: WatchOptions) {}

  get hasEnded(): boolean {
    return this.isDeleted || Boolean(this.events?.finished);
  }

  /** Read events until the run has ended. Throws Refusal. */
  async read(): Promise<void> {
    const { id, onChange } = this.options;
    const onOutage = (): void => {
      this.isLive = false;
      onChange();
    };
    const last = await readFeed({ ...this.options, onOutage }, (events) => {
      // After a restore, another run can have the same name.
      if (events.start?.id !== id) return true;
      this.#take(events);
      return events.finished !== null;
    });
    if (last?.start?.id === id) return;
    this.isDeleted = true;
    this.events = null;
    onChange();
  }

  #take(events: RunEvents): void {
    if (events !== this.events && this.#lacksKnown(events)) {
      this.isRewound = true;
      this.options.onRewind();
    }
    if (this.#modelCount !== events.models.length) this.options.onModel();
    this.#modelCount = events.models.length;
    this.events = events;
    this.isLive = true;
    this.options.onChange();
  }

  /** Return whether the events of a new connection lack something that this browser has seen. */
  #lacksKnown(events: RunEvents): boolean {
    const newest = this.events?.ids.at(-1);
    if (newest !== undefined) return !events.ids.includes(newest);
    const stored = this.options.storedModel();
    return stored !== null && !events.models.some(({ model }) => model.sha256 === stored.sha256);
  }
}
