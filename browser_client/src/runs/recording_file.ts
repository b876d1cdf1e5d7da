/**
 * Reads recordings. A recording has the events of one run in order, and objects by SHA-256. `fedbus record` writes such
 * files, and the HTML reports of runs contain them.
 */
import { sleep } from '../objects/requests';
import { fromBase64 } from '../schemas/bytes';
import { type Check, type Checked, CheckError, integer, parseJson, record, text } from '../schemas/checks';
import { NAME } from '../schemas/generated/constants';
import { NEWEST_FORMAT } from '../schemas/generated/events';
import { Ref } from '../schemas/generated/protocol';
import { Playback } from './playback';

/** Milliseconds of work before the browser may handle other events. */
const SLICE_MS = 12;
/** Bytes to decompress at a time. Events compress to a thirtieth of their size, so this is half a megabyte of them. */
const CHUNK_BYTES = 16_384;
// These checks validate the three kinds of JSON lines: the header, an event with its position, and an object.
const header = record({ 'fedbus-recording': integer(1), run: text(NAME), events: integer(0) });
const position = record({ sequence: integer(1), time: text() });
const objectLine = record({ ref: record({ sha256: Ref.shape.sha256 }), base64: text(null, 2 ** 30) });
type RecordedEvent = Checked<typeof position> & { readonly json: string };
const eventOrObject: Check<RecordedEvent | Checked<typeof objectLine>> = (value, where) => {
  const isEvent = typeof value === 'object' && value !== null && 'event' in value;
  if (!isEvent) return objectLine(value, where);
  return { ...position(value, where), json: JSON.stringify(value.event) };
};
/**
 * Matches an event line as fedbus writes it. The groups are the position without its closing brace, and the event's
 * JSON. A line with other fields, or in another order, is parsed as a whole.
 */
const EVENT_LINE = /^(\{"sequence":\d+,"time":"[^"]*"),(?:"subject":"[^"]*",)?"event":(.*)\}\s*$/;

export interface RecordedRun {
  readonly playback: Playback;
  readonly objects: ReadonlyMap<string, Uint8Array<ArrayBuffer>>;
}

/** Read the run in a `.jsonl` or `.jsonl.gz` file. Throws CheckError if it is damaged or not a recording. */
export async function readRecording(bytes: Blob): Promise<RecordedRun> {
  const start = new Uint8Array(await bytes.slice(0, 2).arrayBuffer().catch(rejectUnreadable));
  const isGzip = start[0] === 0x1f && start[1] === 0x8b;
  const plain = isGzip ? inChunks(bytes).pipeThrough(new DecompressionStream('gzip')) : bytes.stream();
  const reader = new LineReader();
  let pausedAt = performance.now();
  try {
    for await (const chunk of chunksOf(plain)) {
      reader.add(chunk);
      // Pause now and then, because chunks that are already loaded arrive without a break and would block the tab.
      if (performance.now() - pausedAt < SLICE_MS) continue;
      await sleep(0);
      pausedAt = performance.now();
    }
  } catch (error) {
    if (error instanceof CheckError) throw error;
    throw new CheckError('the compressed data is damaged or cut off');
  }
  return reader.end();
}

function rejectUnreadable(): never {
  throw new CheckError('the browser cannot read it. If it is a folder, choose the recordings in it');
}

/** Split a file into chunks. Decompressing it as a whole would block the tab. */
function inChunks(bytes: Blob): ReadableStream<Uint8Array<ArrayBuffer>> {
  let offset = 0;
  return new ReadableStream({
    async pull(controller) {
      const chunk = bytes.slice(offset, offset + CHUNK_BYTES);
      offset += CHUNK_BYTES;
      controller.enqueue(new Uint8Array(await chunk.arrayBuffer()));
      if (offset >= bytes.size) controller.close();
    },
  });
}

async function* chunksOf(stream: ReadableStream<Uint8Array<ArrayBuffer>>): AsyncIterable<string> {
  const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    yield value;
  }
}

const NOT_A_RECORDING = 'this file is not a recording of a run. Create one with: fedbus record RUN -o FILE.jsonl.gz';

/** Builds a run from chunks of text. The first line is the header, and each further one is an event or an object. */
class LineReader {
  #playback: Playback | null = null;
  /** Events that the header announces and that have not been read yet. */
  #remaining = 0;
  #lines = 0;
  /** The pieces of the line whose end has not arrived yet. */
  #parts: string[] = [];
  readonly #objects = new Map<string, Uint8Array<ArrayBuffer>>();

  add(chunk: string): void {
    const lines = chunk.split('\n');
    while (lines.length > 1) {
      this.#parts.push(lines.shift()!);
      this.#line(this.#parts.join(''));
      this.#parts = [];
    }
    this.#parts.push(lines[0]!);
  }

  /**
   * Return the run. Throws CheckError if the last line is incomplete, or there are no events or fewer than announced.
   */
  end(): RecordedRun {
    if (this.#playback === null) throw new CheckError(NOT_A_RECORDING);
    if (this.#parts.join('').trim() !== '' || this.#playback.lastSequence === 0 || this.#remaining > 0) {
      throw new CheckError(`line ${this.#lines + 1}: the recording is cut off`);
    }
    this.#playback.caughtUp();
    return { playback: this.#playback, objects: this.#objects };
  }

  #line(line: string): void {
    this.#lines += 1;
    const where = `line ${this.#lines}`;
    if (this.#playback === null) {
      this.#playback = this.#begin(line);
    } else {
      const item = readEventLine(line, where) ?? parseJson(line, eventOrObject, where);
      if ('ref' in item) {
        this.#objects.set(item.ref.sha256, fromBase64(item.base64));
        return;
      }
      // Recordings write UTC as +00:00, but events from the gateway as Z.
      this.#playback.push(item.json, item.sequence, item.time.replace(/\+00:00$/, 'Z'));
      this.#remaining -= 1;
    }
  }

  /** Read the header, and return an empty playback for its run. */
  #begin(line: string): Playback {
    if (!line.includes('"fedbus-recording"')) {
      throw new CheckError(NOT_A_RECORDING);
    }
    const { 'fedbus-recording': format, run, events } = parseJson(line, header, 'line 1');
    if (format > NEWEST_FORMAT) {
      const readable = `this version of fedbus reads up to ${NEWEST_FORMAT}`;
      throw new CheckError(`the recording has format ${format}, and ${readable}. Upgrade fedbus`);
    }
    this.#remaining = events;
    return new Playback(run);
  }
}

/**
 * Extract the event from a line that fedbus wrote, and return null for any other line. This saves parsing the event's
 * JSON, which `Playback` does later anyway.
 */
function readEventLine(line: string, where: string): RecordedEvent | null {
  const [, before, json] = EVENT_LINE.exec(line) ?? [];
  return json === undefined ? null : { ...parseJson(`${before}}`, position, where), json };
}
