/**
 * Decides which cells of Table 1 are printed. A count below the sites' minimum is printed as "< 10", and enough other
 * cells lose their exact values that it does not follow from the totals.
 */
import type { Characteristic, RowsDescription } from '../../schemas/generated/events';
import { NONE } from '../format';
import { characteristicCount, characteristicText } from './characteristics';

/** A hidden count would follow from the total and the other sites, unless several sites hide theirs. */
const FEWEST_HIDING_SITES = 3;

/** A column of the table: the pooled rows, or those of one site. */
export interface Source {
  readonly name: string;
  readonly description: RowsDescription;
  /** Whether rules may have moved rare rows to other categories, so that a count of 0 may be false. */
  readonly isMerged: boolean;
}

/**
 * Return the cells [line][source] of one column of the data, which has the pooled `lines`. The first source has the
 * pooled rows. Without sites, `minimum` is 1, and nothing is hidden.
 */
export function cellsOf(lines: readonly Characteristic[], sources: readonly Source[], minimum: number): string[][] {
  const hiding = hidingSources(lines, sources, minimum);
  return lines.map((line) =>
    sources.map((source) => {
      const { description } = source;
      if (!hiding.has(source) || description.rows === 0) return characteristicText(line, description);
      if (line.mean !== null) return NONE;
      return characteristicCount(line, description) < minimum ? `< ${minimum}` : `≥ ${minimum}`;
    }),
  );
}

function hidingSources(lines: readonly Characteristic[], sources: readonly Source[], minimum: number): Set<Source> {
  const [pooled, ...sites] = sources;
  const isSmall = (count: number): boolean => count > 0 && count < minimum;
  const hasEmpty = (source: Source): boolean => source.description.rows > 0 && countsOf(lines, source).includes(0);
  const hasSmall = (source: Source): boolean =>
    countsOf(lines, source).some(isSmall) || (source.isMerged && minimum > 1 && hasEmpty(source));
  if (hasSmall(pooled!)) return new Set(sources);
  if (!sites.some(hasSmall)) return new Set();
  const hiding = sites.filter((site) => hasSmall(site) || hasEmpty(site));
  return new Set(hiding.length < FEWEST_HIDING_SITES ? sites : hiding);
}

/** Return the count of each line. A column of 0 and 1 has no line for its zeros, so their count is added. */
function countsOf(lines: readonly Characteristic[], { description }: Source): number[] {
  const counts = lines.map((line) => characteristicCount(line, description));
  const unlisted = description.rows - counts.reduce((sum, count) => sum + count, 0);
  return unlisted > 0 ? [...counts, unlisted] : counts;
}
