/** Turns a regression target into a label. The classes of a regression are its levels. */

/** Return the index of the level that is nearest to a regression target. */
export function nearest(levels: readonly number[], target: number): number {
  const distances = levels.map((level) => Math.abs(level - target));
  return distances.indexOf(Math.min(...distances));
}
