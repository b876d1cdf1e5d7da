/** Turns a quantity into a label. The classes of a regression are its levels. */

/** Return the index of the level that is nearest to a quantity. */
export function nearest(levels: readonly number[], quantity: number): number {
  const distances = levels.map((level) => Math.abs(level - quantity));
  return distances.indexOf(Math.min(...distances));
}
