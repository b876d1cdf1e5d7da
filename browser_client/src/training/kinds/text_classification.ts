/** Classification of texts, such as messages. An example is a text as token ids, and its label is its class. */
import { CheckError } from '../../schemas/checks';
import { BYTES, PADDING } from '../../schemas/generated/constants';
import type { Exhibit, OpenKind } from '../kind';
import { argmax, predictBatchSize } from '../logits';
import { plainBatches } from '../selection';
import { readTokens } from '../shards';

/**
 * Each text has `tokens` ids, which are below `vocabulary`. A shard fills up shorter texts with `PADDING` (-1), which
 * `inputs` replaces by the model's own id `padding`.
 */
export const openKind: OpenKind = (model) => {
  if (!('vocabulary' in model)) throw new CheckError('manifest.model: not a model that classifies texts');
  const { tokens, vocabulary, padding, classes } = model;
  return {
    predictBatchSize: predictBatchSize(classes.length),
    decode(bytes) {
      const { count, size, data } = readTokens(bytes);
      if (size !== tokens) throw new CheckError(`shard: texts of ${size} tokens for a model of ${tokens}`);
      if (!data.every((id) => id >= PADDING && id < vocabulary)) {
        throw new CheckError(`shard: a token is a number from 0 to ${vocabulary - 1}, or ${PADDING} after the text`);
      }
      return {
        count,
        get exhibit(): Exhibit {
          const texts = Array.from({ length: count }, (_, index) =>
            [...data.subarray(index * tokens, (index + 1) * tokens)].filter((id) => id !== PADDING),
          );
          // With a vocabulary of 256, the ids are UTF-8 bytes. Any other ids need the run's tokenizer to be decoded.
          if (vocabulary !== BYTES) return { type: 'texts', tokens: texts };
          const decoder = new TextDecoder();
          return {
            type: 'texts',
            // A text may be cut off inside its last character, which then decodes as U+FFFD.
            texts: texts.map((ids) => decoder.decode(Uint8Array.from(ids)).replace(/\ufffd$/, '')),
          };
        },
        inputs: (start = 0, end = count) =>
          Float32Array.from(data.subarray(start * tokens, end * tokens), (id) => (id === PADDING ? padding : id)),
        batches: plainBatches,
      };
    },
    predictions: (outputs, count) => argmax(outputs, count, classes.length),
  };
};
