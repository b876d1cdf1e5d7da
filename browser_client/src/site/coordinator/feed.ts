/**
 * Reads the events of one run from the gateway's feed.
 *
 * A coordinator that was restored from a backup reuses sequence numbers. So each connection reads from the start,
 * unlike `gateway/feed.ts`.
 */
import { within } from '../../objects/stalls';
import { readEntry } from '../../runs/entry';
import { CheckError } from '../../schemas/checks';
import { DeniedError, outage, patiently, type Requests, SILENCE_MS } from './requests';
import { RunEvents } from './run_events';

const EVENT = /^id: (\d+)\ndata: (.*)$/s;
const CAUGHT_UP = 'event: caught-up\n';

export interface FeedOptions {
  readonly requests: Requests;
  readonly site: string;
  readonly run: string;
  readonly signal: AbortSignal;
  readonly onOutage?: () => void;
}

/**
 * Call `isEnough` once the stored events are read, and after each further one. Reconnect until it returns true.
 *
 * Returns the events, or null if the gateway has no such run. Throws Refusal.
 */
export async function readFeed(options: FeedOptions, isEnough: (events: RunEvents) => boolean) {
  try {
    return await patiently(() => readConnection(options, isEnough), options.signal, options.onOutage);
  } catch (error) {
    if (error instanceof DeniedError) return null;
    throw error;
  }
}

async function readConnection(
  { requests, site, run, signal }: FeedOptions,
  isEnough: (events: RunEvents) => boolean,
): Promise<RunEvents> {
  const connection = new AbortController();
  try {
    const either = AbortSignal.any([signal, connection.signal]);
    const response = await requests.open(`runs/${run}/events`, { wait: '0' }, either);
    const events = new RunEvents(site);
    let isCaughtUp = false;
    for await (const message of messagesOf(response)) {
      signal.throwIfAborted();
      if (message.startsWith(CAUGHT_UP)) isCaughtUp = true;
      else if (!addEvent(events, message)) continue;
      if (isCaughtUp && isEnough(events)) return events;
    }
    throw outage();
  } finally {
    connection.abort();
  }
}

/** Add a message to the events, and return whether it was one. A Python site skips unreadable ones too. */
function addEvent(events: RunEvents, message: string): boolean {
  const [, sequence, json] = EVENT.exec(message) ?? [];
  if (json === undefined) return false;
  try {
    events.add(readEntry(json, Number(sequence)));
    return true;
  } catch (error) {
    if (error instanceof CheckError) return false;
    throw error;
  }
}

/** Yield server-sent events until the connection ends, breaks or falls silent. */
async function* messagesOf({ body }: Response): AsyncGenerator<string> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  while (reader) {
    const part = await within(SILENCE_MS, reader.read()).catch(() => null);
    if (part === null || part.done) return;
    const messages = (rest + part.value).split('\n\n');
    rest = messages.pop()!;
    yield* messages;
  }
}
