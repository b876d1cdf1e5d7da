/** Reads a model's outputs as predictions and scores, as agents/core/learning/task_types does. */
import type { QuantitySpec } from '../../schemas/generated/manifest';
import { bestGuesses, logSoftmax } from '../../training/own_examples';
import type { Evaluation, Prediction } from '../api';

export class Scores {
  /** With a `quantity`, the classes are its levels. */
  constructor(
    private readonly classes: readonly string[],
    private readonly quantity: QuantitySpec | null,
  ) {}

  /** Return the `top` most probable classes of an example. Outputs without a class do not count. */
  predictions(logits: Float32Array, top: number): Prediction[] {
    const { classes, quantity } = this;
    const guesses = bestGuesses(logits.subarray(0, classes.length), quantity === null ? top : 1);
    const estimate = quantity && { score: 1, value: this.#estimate(logits, quantity) };
    return guesses.map(({ index, share }) => ({ label: classes[index]!, score: share, ...estimate }));
  }

  /** Return the loss of an example, and whether its prediction is right. For a quantity, `label` is the true value. */
  compare(logits: Float32Array, label: number): Evaluation {
    const { classes, quantity } = this;
    if (quantity !== null)
      return { loss: ((this.#estimate(logits, quantity) - label) / quantity.deviation) ** 2, accuracy: 0 };
    const logarithms = logSoftmax(logits.subarray(0, classes.length));
    const best = logarithms.reduce((first, value, at) => (value > logarithms[first]! ? at : first), 0);
    return { loss: -logarithms[label]!, accuracy: Number(best === label) };
  }

  /** Combine the results of `compare` for the examples with these labels. */
  combine(results: readonly Evaluation[], labels: readonly number[]): Evaluation {
    const loss = mean(results.map((result) => result.loss));
    if (this.quantity === null) return { loss, accuracy: mean(results.map(({ accuracy }) => accuracy)) };
    const centre = mean(labels);
    const variance = mean(labels.map((label) => ((label - centre) / this.quantity!.deviation) ** 2));
    return { loss, accuracy: variance > 0 ? 1 - loss / variance : 0 };
  }

  /** Return the estimate. Each output is its negative squared distance from a level, in standard deviations. */
  #estimate(outputs: Float32Array, { deviation }: QuantitySpec): number {
    const [low, high] = [Number(this.classes[0]), Number(this.classes.at(-1))];
    const [fromLow, fromHigh] = [deviation * Math.sqrt(-outputs[0]!), deviation * Math.sqrt(-outputs.at(-1)!)];
    return fromHigh > Math.max(fromLow, high - low) ? low - fromLow : low + fromLow;
  }
}

const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length;
