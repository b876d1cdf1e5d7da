/**
 * Converts class labels to target distributions. The values are identical to those of `soft_targets` in
 * artifacts/engines/step.py.
 */
import { EngineError } from './engine';

/**
 * Return `classes` target probabilities for each label. Label smoothing e replaces a one-hot target t by
 * ((1 - e) * t) + (e / classes) (Szegedy et al. 2016, arXiv 1512.00567). Throws EngineError for an invalid label.
 */
export function softTargets(labels: readonly number[], classes: number, smoothing: number): Float32Array {
  const targets = new Float32Array(labels.length * classes).fill(smoothing / classes);
  for (const [at, label] of labels.entries()) {
    if (!(Number.isInteger(label) && label >= 0 && label < classes)) {
      throw new EngineError(`the label ${label} is not a class from 0 to ${classes - 1}`);
    }
    targets[at * classes + label] = 1 - smoothing + smoothing / classes;
  }
  return targets;
}
