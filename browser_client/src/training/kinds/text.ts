/** Next-token prediction. An example is a window of token ids, and its label is the token that follows. */
import { CheckError } from '../../schemas/checks';
import { textOf } from '../../schemas/tokens';
import type { Exhibit, OpenKind } from '../kind';
import { argmax, predictBatchSize } from '../logits';
import { plainBatches } from '../selection';
import { readTokens } from '../shards';

export const openKind: OpenKind = (model) => {
  // A text classifier also has `tokens`, but unlike this model it names a `vocabulary`.
  if (!('tokens' in model) || 'vocabulary' in model) throw new CheckError('manifest.model: not a text model');
  // `tokens` is the length of a window, and `classes` has the text of each token id.
  const { tokens, classes } = model;
  return {
    predictBatchSize: predictBatchSize(tokens * classes.length),
    decode(bytes) {
      const { count, size, data } = readTokens(bytes);
      if (size !== tokens) throw new CheckError(`shard: windows of ${size} tokens for a model of ${tokens}`);
      if (!data.every((id) => id >= 0 && id < classes.length)) {
        throw new CheckError(`shard: a token is a number from 0 to ${classes.length - 1}`);
      }
      const windowAt = (index: number): number[] => [...data.subarray(index * tokens, (index + 1) * tokens)];
      // The model learns to predict the next token at every position.
      const targets = (index: number, label: number): number[] => [...windowAt(index).slice(1), label];
      return {
        count,
        get exhibit(): Exhibit {
          const texts = Array.from({ length: count }, (_, index) => textOf(windowAt(index).map((id) => classes[id]!)));
          return { type: 'windows', texts };
        },
        inputs: (start = 0, end = count) => Float32Array.from(data.subarray(start * tokens, end * tokens)),
        targets,
        batches: (chosen, task, spec) =>
          plainBatches(chosen, task, spec, (index) => targets(index, task.labels[index]!)),
      };
    },
    predictions: (outputs, count) => argmax(outputs, count, classes.length),
  };
};
