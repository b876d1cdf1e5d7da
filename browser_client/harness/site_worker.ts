/** Stores a photo in the record of its tab, and answers with `stored` or the code of the error. */
import type { RecordHandle } from '../src/site/storage/connection';
import type { StorageError } from '../src/site/storage/errors';
import { SiteRecord } from '../src/site/storage/record';

self.onmessage = async ({ data: handle }: MessageEvent<RecordHandle>) => {
  try {
    const record = await SiteRecord.join(handle);
    await record.add('encoder', [{ file: { name: 'worker.jpg', stamp: '', content: 'w' }, photo: 'w' }]);
    self.postMessage('stored');
  } catch (error) {
    self.postMessage((error as StorageError).code);
  }
};
