/**
 * Uploads one update over the gateway's WebSocket: in a single frame if it fits into a chunk, otherwise in several. The
 * gateway replies to `upload.begin` and to chunks with an offset, the number of bytes that it has. After a lost
 * connection, the upload resumes there.
 */
import { bytesOf } from '../schemas/bytes';
import { CHUNK_HEADER_BYTES, WHOLE_UPDATE } from '../schemas/generated/constants';
import type { ClientMessage, WholeUpdate } from '../schemas/generated/protocol';

/** Chunks that may be sent before the gateway has acknowledged them, so that the connection does not idle. */
export const WINDOW = 4;
/** Milliseconds without a response after which a request is repeated. A busy gateway may have rejected it. */
const RESPONSE_TIMEOUT_MS = 10_000;

/** The connection, as far as an upload needs it. */
export interface UploadChannel {
  /** Largest number of bytes of an update in one frame. The gateway sets it. */
  readonly chunkBytes: number;
  send(message: ClientMessage): void;
  sendBytes(frame: Uint8Array<ArrayBuffer>): void;
}

export class Upload {
  /** `waiting` awaits the first offset. `committed` has sent everything, and awaits the gateway's verdict. */
  #state: 'waiting' | 'sending' | 'committed' = 'waiting';
  #requestedAt = 0;
  /** The numbers of bytes that were sent, and of those that the gateway has confirmed. */
  #sent = 0;
  #acknowledged = 0;

  constructor(
    readonly lease: string,
    /** Identifies this upload in the header of each chunk. */
    readonly number: number,
    private readonly bytes: Uint8Array<ArrayBuffer>,
    private readonly sha256: string,
    private readonly attached: Pick<WholeUpdate, 'metrics' | 'seals'>,
    private readonly now = (): number => performance.now(),
  ) {}

  get size(): number {
    return this.bytes.length;
  }

  get acknowledged(): number {
    return this.#acknowledged;
  }

  /** Send the whole update, or ask the gateway where to start. Call this again after each reconnect. */
  begin(channel: UploadChannel): void {
    const { lease, number, size, sha256, attached } = this;
    if (size <= channel.chunkBytes) {
      this.#awaitResponse('committed');
      this.#acknowledged = size;
      channel.sendBytes(encodeWhole({ type: 'update', lease, upload: number, sha256, ...attached }, this.bytes));
      return;
    }
    this.#awaitResponse('waiting');
    channel.send({ type: 'upload.begin', lease, upload: number, size, sha256 });
  }

  /**
   * Continue from `offset`, up to which the gateway has the bytes: send the next chunks, or commit a complete upload.
   */
  offset(offset: number, channel: UploadChannel): void {
    const { chunkBytes } = channel;
    if (this.#state === 'committed') return;
    // The first offset is the starting point. If a later one goes back, chunks were lost.
    if (this.#state === 'waiting' || offset < this.#acknowledged) this.#sent = Math.min(offset, this.size);
    this.#acknowledged = Math.min(offset, this.size);
    this.#state = 'sending';
    // Keep `#sent` about one window ahead of `#acknowledged`. Each confirmed chunk thus releases the next one.
    while (this.#sent < this.size && this.#sent - this.#acknowledged < WINDOW * chunkBytes) {
      const end = Math.min(this.size, this.#sent + chunkBytes);
      channel.sendBytes(encodeChunk(this.number, this.#sent, this.bytes.subarray(this.#sent, end)));
      this.#sent = end;
    }
    if (this.#acknowledged === this.size) {
      this.#awaitResponse('committed');
      channel.send({ type: 'upload.commit', lease: this.lease, upload: this.number, ...this.attached });
    }
  }

  /** Start again if the gateway's response is overdue. Call this regularly. */
  tick(channel: UploadChannel): void {
    if (this.#state !== 'sending' && this.now() - this.#requestedAt >= RESPONSE_TIMEOUT_MS) this.begin(channel);
  }

  #awaitResponse(state: 'waiting' | 'committed'): void {
    this.#state = state;
    this.#requestedAt = this.now();
  }
}

/**
 * Encode a whole update, as its JSON followed by its bytes. The frame reuses the header of a chunk, with the marker
 * `WHOLE_UPDATE` in place of the upload number, and the size of the JSON in place of the offset.
 */
export function encodeWhole(update: WholeUpdate, data: Uint8Array): Uint8Array<ArrayBuffer> {
  const text = new TextEncoder().encode(JSON.stringify(update));
  return encodeChunk(WHOLE_UPDATE, text.length, text, data);
}

/** Return the message of a whole update and the size of its bytes, or null if the frame is a chunk. */
export function decodeWhole(frame: Uint8Array): { readonly update: WholeUpdate; readonly size: number } | null {
  const header = new DataView(frame.buffer, frame.byteOffset, CHUNK_HEADER_BYTES);
  if (header.getUint32(0, true) !== WHOLE_UPDATE) return null;
  const end = CHUNK_HEADER_BYTES + Number(header.getBigUint64(4, true));
  const update = JSON.parse(new TextDecoder().decode(frame.subarray(CHUNK_HEADER_BYTES, end))) as WholeUpdate;
  return { update, size: frame.length - end };
}

/** Encode one chunk of an upload: upload number (u32) and offset (u64), both little-endian, then the bytes. */
export function encodeChunk(upload: number, offset: number, ...parts: Uint8Array[]): Uint8Array<ArrayBuffer> {
  const header = new DataView(new ArrayBuffer(CHUNK_HEADER_BYTES));
  header.setUint32(0, upload, true);
  header.setBigUint64(4, BigInt(offset), true);
  return bytesOf([header, ...parts]);
}
