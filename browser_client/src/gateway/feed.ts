/**
 * Receives the events of one run from the gateway, and adds them to the run's `Playback`. After a lost connection, it
 * continues with the first missing event. Each feed occupies a connection, so `feedsInTurn` decides which may be open.
 *
 * The gateway sends server-sent events. A plain message is a stored event of the run, with its sequence number as its
 * id. `caught-up` follows the events that already existed, and `progress` is a client's live report on its task.
 */
import { EventSource } from 'eventsource';
import type { Playback } from '../runs/playback';
import { anything, CheckError, parseJson } from '../schemas/checks';

/** HTTP statuses for a run that does not exist, for an invalid run name, and for a token of another run. */
const NO_SUCH_RUN = [404, 400, 403];

/**
 * Largest number of open feeds. Browsers allow six HTTP/1.1 connections to a host, and other requests need some of
 * them.
 */
const MAX_FEEDS = 4;
/** Milliseconds for which a feed stays open if other runs are waiting for one. */
const TURN_MS = 1_000;

/**
 * Return those of the wanted feeds that may be open now. If there are too many, they take turns. A turn lasts until the
 * feed has caught up, and at least `TURN_MS`. After that, the feed stays open only if no closed one needs its
 * connection.
 */
export function feedsInTurn<T extends Pick<RunFeed, 'isOpen' | 'isCaughtUp' | 'openedAt'>>(
  wanted: readonly T[],
  now: number,
): readonly T[] {
  const isInTurn = ({ isOpen, isCaughtUp, openedAt }: T): boolean => {
    if (!isOpen) return false;
    return !isCaughtUp || now < openedAt + TURN_MS;
  };
  // The feed whose last turn began longest ago comes first.
  const others = wanted.filter((feed) => !isInTurn(feed));
  others.sort((first, second) => first.openedAt - second.openedAt);
  const closed = others.filter(({ isOpen }) => !isOpen);
  const pastTheirTurn = others.filter(({ isOpen }) => isOpen);
  return [...wanted.filter(isInTurn), ...closed, ...pastTheirTurn].slice(0, MAX_FEEDS);
}

export class RunFeed {
  #source: EventSource | null = null;
  /** True if the gateway reported that the run does not exist. */
  isUnknown = false;
  /** True if the feed has sent all events that existed when it was opened. */
  isCaughtUp = false;
  /** When the feed was opened last, on the clock of `performance.now`. */
  openedAt = -Infinity;

  /**
   * `gateway` is its base URL, which ends in a slash. `onChange` is called after every message, and when the feed ends.
   */
  constructor(
    private readonly gateway: string,
    private readonly fetchFrom: typeof fetch,
    private readonly playback: Playback,
    private readonly onChange: () => void,
  ) {}

  get isOpen(): boolean {
    return this.#source !== null;
  }

  /** Continue after the last received event. Call this again after the feed has ended. */
  open(): void {
    if (this.#source !== null) return;
    this.isCaughtUp = false;
    this.openedAt = performance.now();
    const url = new URL(`runs/${this.playback.run}/events`, this.gateway);
    url.searchParams.set('since', String(this.playback.lastSequence));
    // By default, the gateway waits for a run that does not exist. Request a 404 instead, which the page can report.
    url.searchParams.set('wait', '0');
    const source = new EventSource(url, { fetch: this.fetchFrom });
    source.onopen = () => {
      this.isUnknown = false;
    };
    source.onmessage = ({ data, lastEventId }: MessageEvent<string>) => {
      this.playback.push(data, Number(lastEventId));
      this.onChange();
    };
    source.addEventListener('caught-up', () => {
      this.isCaughtUp = true;
      this.playback.caughtUp();
      this.onChange();
    });
    source.addEventListener('progress', ({ data }: MessageEvent<string>) => {
      try {
        this.playback.applyProgress(parseJson(data, anything, 'progress'));
      } catch (error) {
        // Progress is shown only until the next message, so skip an invalid one.
        if (!(error instanceof CheckError)) throw error;
      }
      this.onChange();
    });
    source.onerror = ({ code }) => {
      // An EventSource reconnects by itself after a lost connection, but not after an error response.
      if (source.readyState !== EventSource.CLOSED) return;
      this.close();
      this.isUnknown = code !== undefined && NO_SUCH_RUN.includes(code);
      this.onChange();
    };
    this.#source = source;
  }

  /** Close the feed, which frees one of the few connections that all tabs of a browser share. */
  close(): void {
    this.#source?.close();
    this.#source = null;
  }
}
