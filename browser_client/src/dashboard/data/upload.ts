/**
 * Uploads the files that a person has dropped or chosen as the data of a run. The upload continues while another view
 * is shown.
 */
import { type GatewayApi, GatewayError } from '../../gateway/api';
import { withRetries } from '../../objects/requests';
import { type Checked, integer, list, literal, optional, record, text } from '../../schemas/checks';
import { PreparationReport, UploadEntry } from '../../schemas/generated/uploads';
import type { ChosenFiles, SourceFile } from './chosen_files';

/** Options to read the data, by name. Lists are names of columns. */
export type Options = UploadEntry['options'];

/** The state of an upload and of its preparation, in which the gateway turns the files into a dataset. */
export const dataState = record({
  ...UploadEntry.shape,
  ...PreparationReport.shape,
  phase: literal('uploading', 'waiting', 'preparing', 'over'),
  /** Number of preparations that run before this one. */
  ahead: integer(0),
  /** The model that was built for the data. */
  model: optional(record({ name: text(), reason: text(), parameters: integer(0) })),
});
export type DataState = Checked<typeof dataState>;

/** The stored data, the limits, and the reason if the gateway cannot store files. */
export const dataList = record({
  problem: text(),
  max_files: integer(0),
  max_bytes: integer(0),
  entries: list(dataState),
});
export type DataList = Checked<typeof dataList>;

/** Maximum bytes of a request. By default, nginx refuses more than 1,048,576. */
const MAX_REQUEST = 1_000_000;

/**
 * Divide files into the bodies of upload requests. Each contains as many parts of files as fit. Before each part is a
 * line of JSON that describes it.
 */
export function* uploadBodies(files: readonly SourceFile[]): Generator<Blob> {
  const encoder = new TextEncoder();
  let parts: BlobPart[] = [];
  let size = 0;
  for (const { path, file } of files) {
    let offset = 0;
    do {
      const describe = (length: number): Uint8Array<ArrayBuffer> =>
        encoder.encode(`${JSON.stringify({ path, offset, size: length })}\n`);
      // The part's length depends on that of its JSON line, which in turn contains the part's length. So reserve room
      // for the longest possible line, the one with the size of the whole file.
      const headerBytes = describe(file.size).length;
      if (size > 0 && size + headerBytes >= MAX_REQUEST) {
        yield new Blob(parts);
        parts = [];
        size = 0;
      }
      const length = Math.min(file.size - offset, MAX_REQUEST - size - headerBytes);
      parts.push(describe(length), file.slice(offset, offset + length));
      size += headerBytes + length;
      offset += length;
    } while (offset < file.size);
  }
  if (size > 0) yield new Blob(parts);
}

/** The upload of one set of files at a time. It calls `onChange` whenever its fields change. */
export class DataUpload {
  /** The gateway's name for the data. Empty before an upload has begun. */
  id = '';
  /** Bytes that have arrived, out of `size`. */
  sent = 0;
  size = 0;
  isSending = false;
  /** Why the last upload failed. */
  problem = '';

  constructor(
    /** Null in a dashboard without a gateway, which cannot upload. */
    private readonly api: GatewayApi | null,
    private readonly onChange: () => void,
  ) {}

  /** Return why the upload with this id failed. The text is empty unless it is the latest upload and has failed. */
  problemOf(id: string): string {
    return id === this.id ? this.problem : '';
  }

  /**
   * Upload files and ask the gateway to prepare them. `onBegin` gets the id of the data before their files are sent. A
   * failure is stored in `problem`. During another upload, the call does nothing.
   */
  async start(chosen: ChosenFiles, onBegin: (id: string) => void): Promise<void> {
    if (this.api === null || this.isSending) return;
    const { name, files } = chosen;
    Object.assign(this, { id: '', sent: 0, problem: '', isSending: true });
    this.size = files.reduce((sum, { file }) => sum + file.size, 0);
    this.onChange();
    try {
      if (files.length === 0) throw new GatewayError('upload_refused', 'There are no files, or only hidden ones.');
      this.id = (await this.api.post('data', { name, files: files.length, size: this.size }, dataState)).id;
      onBegin(this.id);
      for (const body of uploadBodies(files)) {
        await this.#send(body);
        this.sent = Math.min(this.size, this.sent + body.size);
        this.onChange();
      }
      await this.api.post(`data/${this.id}/prepare`, {}, dataState);
    } catch (error) {
      this.problem = error instanceof Error ? error.message : String(error);
    }
    this.isSending = false;
    this.onChange();
  }

  /** Send one request. It is repeated if the gateway cannot be reached, but not if it refuses the files. */
  async #send(body: Blob): Promise<void> {
    // Read the files before the request. Otherwise a changed or unreadable file would look like a lost connection.
    const bytes = await body.arrayBuffer();
    // `withRetries` repeats a call that throws, so a refusal is passed out as a value and thrown afterwards.
    const refused = await withRetries(() =>
      this.api!.upload(`data/${this.id}/files`, bytes, record({})).then(
        () => null,
        (error: unknown) => {
          if (error instanceof GatewayError && error.code !== 'unreachable') return error;
          throw error;
        },
      ),
    );
    if (refused !== null) throw refused;
  }
}
