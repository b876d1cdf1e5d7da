/** Waits for the run of a page that was opened before it. Only then is it known which view the page needs. */
import { isOpen } from '../../gateway/responses';
import { onlyOf } from '../only_run';
import { pauseAfter } from './outage';
import { runsOf } from './preview';

/** Wait until the token opens a run, and return whether that has visitors. Return false once `isWanted` does. */
export async function beginsWithVisitors(gateway: string, token: string, isWanted: () => boolean): Promise<boolean> {
  for (let polls = 0; ; polls += 1) {
    await pauseAfter(polls);
    if (!isWanted()) return false;
    // The run may begin after an outage.
    const lines = await runsOf(gateway, token).catch(() => []);
    if (lines === null || !isWanted()) return false;
    if (onlyOf(lines)?.has_visitors) return true;
    if (lines.some(isOpen)) return false;
  }
}
