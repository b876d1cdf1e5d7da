/**
 * Remembers in a tab which engines were at work when its page crashed, so that the reloaded page does not start them.
 *
 * A killed page gets no event. So a page notes its busy engines in the tab's session storage, and removes the note when
 * it leaves. If a later page finds the note, the earlier one crashed, with two exceptions:
 * - Phones discard hidden pages at any time, so a hidden page has no note.
 * - A duplicated tab begins with a copy of the storage, so the finder first asks whether the note's writer is alive.
 *
 * Without storage, nothing is remembered. busy_engine.ts is the workers' side.
 */

/** The name of the channel between pages, and the start of each note's key. */
const NAME = 'fedbus.engines';
/** Milliseconds in which the writer of a note has to answer. Only a page that finds a note waits for them. */
const ANSWER_MS = 500;

/** A finder `asks` for the keys of notes, and their writers answer `alive`. The finder then has `removed` its copy. */
interface Message {
  readonly asks?: readonly string[];
  readonly alive?: string;
  readonly removed?: string;
}

/** The engine at work in each of this page's workers. */
const busy = new Map<object, string>();
/** The key of this page's note, once it has had one. */
let ownKey = '';
let hasLeft = false;
let crashed: Promise<readonly string[]> | undefined;

/** Return the result of `use`, or undefined if the storage is blocked or full. Blocking it can block channels too. */
function attempt<T>(use: () => T): T | undefined {
  try {
    return use();
  } catch {
    return undefined;
  }
}

const keysOfNotes = (): string[] =>
  attempt(() => Object.keys(sessionStorage))?.filter((key) => key.startsWith(NAME)) ?? [];
const remove = (key: string): void => attempt(() => sessionStorage.removeItem(key));

/** Open the channel between pages. `answer` gets each message, and may return a reply. */
function listen(answer: (message: Message) => Message | undefined): BroadcastChannel | undefined {
  const channel = attempt(() => new BroadcastChannel(NAME));
  channel?.addEventListener('message', ({ data }: MessageEvent<Message>) => {
    const reply = answer(data);
    if (reply) channel.postMessage(reply);
  });
  return channel;
}

/** Note the engine that a worker computes with. Null means that it is idle or has ended. */
export function noteEngine(worker: object, engine: string | null): void {
  if (engine === null) busy.delete(worker);
  else busy.set(worker, engine);
  if (ownKey === '' && engine !== null) beginNoting();
  writeNote();
}

function writeNote(): void {
  if (busy.size === 0 || hasLeft || document.hidden) return remove(ownKey);
  attempt(() => sessionStorage.setItem(ownKey, [...busy.values()].join(' ')));
}

/** Choose this page's key, keep its note up to date, and answer those who find it. */
function beginNoting(): void {
  ownKey = `${NAME}.${Math.random().toString(36).slice(2)}`;
  document.addEventListener('visibilitychange', writeNote);
  for (const type of ['pagehide', 'pageshow']) {
    addEventListener(type, () => {
      hasLeft = type === 'pagehide';
      writeNote();
    });
  }
  listen(({ asks, removed }) => {
    // A finder in a frame of this tab has removed the note itself, and no copy.
    if (removed === ownKey) writeNote();
    return asks?.includes(ownKey) ? { alive: ownKey } : undefined;
  });
}

/** Return the names of the engines with which a page has crashed in this tab. */
export const crashedEngines = (): Promise<readonly string[]> => (crashed ??= findCrashes());

async function findCrashes(): Promise<readonly string[]> {
  const keys = keysOfNotes().filter((key) => key !== ownKey);
  if (keys.length === 0) return [];
  const unanswered = new Set(keys);
  const channel = listen(({ alive }) => {
    if (alive === undefined || !unanswered.delete(alive)) return undefined;
    remove(alive);
    return { removed: alive };
  });
  channel?.postMessage({ asks: keys } satisfies Message);
  await new Promise((resolve) => setTimeout(resolve, ANSWER_MS));
  channel?.close();
  const engines = [...unanswered].flatMap((key) => attempt(() => sessionStorage.getItem(key))?.split(' ') ?? []);
  if (engines.length > 0) console.warn(`fedbus: a page has crashed with ${engines}, which this tab now avoids`);
  return [...new Set(engines)];
}

/** Delete all notes, so that the next page in this tab tries every engine again. */
export const forgetCrashes = (): void => keysOfNotes().forEach(remove);
