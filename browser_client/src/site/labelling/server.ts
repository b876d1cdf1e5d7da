/** Serves the review page within a tab: the record stores the labels, and Python advises. */
import type { Server } from '../../review/session';
import type { Core } from '../core';
import type { SiteRecord } from '../storage/record';

export type Adviser = Pick<Core, 'review' | 'advise'>;

/** `core` can change, because Python may be started again. `onStored` is called when labels are on the disk. */
export function tabServer(core: () => Adviser, record: SiteRecord, onStored: () => void): Server {
  return {
    load: async () => core().review(await record.corrections()),
    save: async ({ corrections }) => {
      const numbers = await record.correct(corrections);
      onStored();
      return { numbers };
    },
    advise: async (lookingAt) => core().advise(await record.corrections(), lookingAt),
  };
}
