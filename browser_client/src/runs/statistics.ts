/** Sums and averages of lists of numbers. */

/** Add the values from the first to the last. Python uses the same order, so that both get the same bits. */
export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** Return the mean, or null for an empty list. */
export const mean = (values: readonly number[]): number | null =>
  values.length > 0 ? sum(values) / values.length : null;

/** Return the median, or null for an empty list. */
export function median(values: readonly number[]): number | null {
  if (values.length === 0) return null;
  const sorted = [...values].sort((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}
