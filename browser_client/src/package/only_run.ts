/** Finds the run that a page means, in the list that its token opens. */
import { isOpen } from '../gateway/responses';

/** Return the only open run, or else the only run. */
export function onlyOf<Line extends { readonly status: string }>(lines: readonly Line[]): Line | undefined {
  const unfinished = lines.filter(isOpen);
  const candidates = unfinished.length > 0 ? unfinished : lines;
  return candidates.length === 1 ? candidates[0] : undefined;
}
