/**
 * Reads a model's outputs as predictions and scores, as agents/core/learning/task_types does.
 *
 * A regression has the form of a classifier. Its classes are levels: ascending values of the target, written as class
 * names. The output for a level is -((estimate - level) / deviation)², with the target's standard deviation.
 */
import type { TargetScale } from '../../schemas/generated/manifest';
import { estimateOf, nearest } from '../../training/levels';
import { bestGuesses, logSoftmax } from '../../training/logits';
import type { Evaluation, Prediction } from '../api';

export class Scores {
  /** With a `targetScale`, the classes are its levels. `outputs` has the position of each class's logit. */
  constructor(
    private readonly classes: readonly string[],
    readonly targetScale: TargetScale | null,
    private readonly outputs: readonly number[] = [...classes.keys()],
  ) {}

  /**
   * Return the `top` most probable classes of an example, ignoring outputs that no class uses. For a regression, return
   * only the nearest level, with the exact estimate as its `value`.
   */
  predictions(logits: Float32Array, top: number): Prediction[] {
    const { classes, targetScale } = this;
    const guesses = bestGuesses(this.#ofClasses(logits), targetScale === null ? top : 1);
    const estimate = targetScale && { score: 1, value: estimateOf(logits, this.classes, targetScale) };
    return guesses.map(({ index, share }) => ({ label: classes[index]!, score: share, ...estimate }));
  }

  /** Return the loss of an example, and whether its prediction is right. In a regression, `label` is the true value. */
  compare(logits: Float32Array, label: number): Evaluation {
    const { targetScale } = this;
    if (targetScale !== null) {
      const error = (estimateOf(logits, this.classes, targetScale) - label) / targetScale.deviation;
      // The accuracy is a placeholder, which `combine` replaces by R².
      return { loss: error ** 2, accuracy: 0 };
    }
    const logarithms = logSoftmax(this.#ofClasses(logits));
    const best = logarithms.reduce((first, value, index) => (value > logarithms[first]! ? index : first), 0);
    return { loss: -logarithms[label]!, accuracy: best === label ? 1 : 0 };
  }

  /** Combine the results of `compare` for the examples with these labels. The accuracy for a regression is R². */
  combine(results: readonly Evaluation[], labels: readonly number[]): Evaluation {
    const loss = mean(results.map((result) => result.loss));
    if (this.targetScale === null) return { loss, accuracy: mean(results.map(({ accuracy }) => accuracy)) };
    const centre = mean(labels);
    const variance = mean(labels.map((label) => ((label - centre) / this.targetScale!.deviation) ** 2));
    return { loss, accuracy: variance > 0 ? 1 - loss / variance : 0 };
  }

  /**
   * Return the training targets for these true values: a row for each, with a weight for each level.
   *
   * A one-hot target would round the value to a level, and clip one outside their range. The outputs are a quadratic
   * function of the level, so Lagrange interpolation through three levels is exact. With its weights, the weighted sum
   * of the outputs is the negative squared error from the true value itself.
   */
  targetsOf(values: readonly number[]): Float32Array {
    const count = this.classes.length;
    const level = (index: number): number => Number(this.classes[index]);
    const centre = (level(0) + level(count - 1)) / 2;
    // The nodes of the interpolation are the outermost levels, and the one that is nearest to their middle.
    const innerLevels = this.classes.slice(1, -1).map(Number);
    const middle = count > 2 ? [1 + nearest(innerLevels, centre)] : [];
    const nodes = [0, ...middle, count - 1];
    const targets = new Float32Array(values.length * count);
    for (const [row, value] of values.entries()) {
      for (const node of nodes) {
        const factors = nodes
          .filter((other) => other !== node)
          .map((other) => (value - level(other)) / (level(node) - level(other)));
        targets[row * count + node] = factors.reduce((product, factor) => product * factor);
      }
    }
    return targets;
  }

  #ofClasses(logits: Float32Array): Float32Array {
    return Float32Array.from(this.outputs, (index) => logits[index]!);
  }
}

const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length;
