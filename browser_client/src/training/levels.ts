/** Converts between the numbers of a regression and its classes, which are ascending levels of the target. */
import type { TargetScale } from '../schemas/generated/manifest';

/** Return the index of the level that is nearest to a regression target. */
export function nearest(levels: readonly number[], target: number): number {
  const distances = levels.map((level) => Math.abs(level - target));
  return distances.indexOf(Math.min(...distances));
}

/** Recover a model's estimate from its outputs, which give its distances to the lowest and the highest level. */
export function estimateOf(outputs: Float32Array, levels: readonly string[], { deviation }: TargetScale): number {
  const low = Number(levels[0]);
  const high = Number(levels.at(-1));
  const fromLow = deviation * Math.sqrt(-outputs[0]!);
  const fromHigh = deviation * Math.sqrt(-outputs.at(-1)!);
  // `fromLow` leaves open on which side the estimate lies. Only below `low` is `fromHigh` the longest of the three
  // distances.
  const isBelowLow = fromHigh > Math.max(fromLow, high - low);
  return isBelowLow ? low - fromLow : low + fromLow;
}
