/** Upload the files that a person has chosen for a run. The upload continues while another view is shown. */
import { type GatewayApi, GatewayError } from '../gateway/api';
import { dataState, uploadBodies } from '../gateway/data';
import { withRetries } from '../objects/retry';
import { record } from '../schemas/checks';
import type { ChosenFiles } from './chosen_files';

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
    private readonly api: GatewayApi | null,
    private readonly onChange: () => void,
  ) {}

  /** Return why the upload of these data failed. It is empty for all others. */
  problemOf(id: string): string {
    return id === this.id ? this.problem : '';
  }

  /** Upload files and have them prepared. `onBegin` gets the id of the data before their files are sent. */
  async start(chosen: ChosenFiles, onBegin: (id: string) => void): Promise<void> {
    if (this.api === null || this.isSending) return;
    const { name, files } = chosen;
    Object.assign(this, { id: '', sent: 0, problem: '', isSending: true });
    this.size = files.reduce((sum, { file }) => sum + file.size, 0);
    this.onChange();
    try {
      if (files.length === 0) throw new GatewayError('upload_refused', 'There are no files, or only hidden ones.');
      this.id = (await this.api.order('data', { name, files: files.length, size: this.size }, dataState)).id;
      onBegin(this.id);
      for (const body of uploadBodies(files)) {
        await this.#send(body);
        this.sent = Math.min(this.size, this.sent + body.size);
        this.onChange();
      }
      await this.api.order(`data/${this.id}/prepare`, {}, dataState);
    } catch (error) {
      this.problem = error instanceof Error ? error.message : String(error);
    }
    this.isSending = false;
    this.onChange();
  }

  /** Send one request. It is repeated if the gateway cannot be reached, but not if it refuses the files. */
  async #send(body: Blob): Promise<void> {
    // Reading the files here tells a changed or unreadable file from a lost connection.
    const bytes = await body.arrayBuffer();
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
