/**
 * Passes a page's examples through a loaded model without training, for `predict`, `evaluate` and the validation of
 * `fit`.
 */
import type { Engine } from '../../training/engine';
import type { Shard } from '../../training/kind';
import { logitsOf } from '../../training/logits';
import { forwardBatch } from '../../training/memory';
import type { Loaded } from './load';
import type { Call, Labelled, SentExample } from './messages';
import { InputError } from './problems';

/** Converted examples. `truths` are their class indices, or the exact labels if the model estimates a number. */
export interface Data {
  readonly shard: Shard;
  readonly truths: readonly number[];
}

export async function shardOf(model: Loaded, examples: readonly SentExample[], call: Call): Promise<Shard> {
  return model.taskType.decode(await model.converter.shard(examples, call.proceed));
}

/** Check and convert labelled examples. Throws InputError. */
export async function dataOf(model: Loaded, request: Labelled, call: Call): Promise<Data> {
  const labels = await model.converter.labels(request);
  // For a regression, `labels` has only the nearest of a few levels, which would distort the scores.
  const truths = model.scores.targetScale === null ? labels : (request.labels as readonly number[]);
  return { shard: await shardOf(model, request.examples, call), truths };
}

/** Return the most examples in one forward pass. The first limit bounds their logits, the second their activations. */
export const atOnce = ({ taskType, job }: Loaded): number =>
  Math.min(taskType.predictBatchSize, forwardBatch(job.manifest));

/** Call `work` for each part of `count` examples that fits into one forward pass. The page can interrupt between them. */
export async function inPasses(
  model: Loaded,
  count: number,
  call: Call,
  work: (start: number, end: number) => Promise<void>,
): Promise<void> {
  for (let start = 0; start < count; start += atOnce(model)) {
    await call.proceed();
    await work(start, Math.min(count, start + atOnce(model)));
  }
}

/** Return the logits of each of `count` examples. */
export async function logitsFor(
  { job }: Loaded,
  engine: Engine,
  features: Float32Array<ArrayBuffer>,
  count: number,
): Promise<Float32Array[]> {
  return logitsOf(await engine.predict(features, count), count, job.manifest.model.classes.length);
}

/** Return what `read` makes of the logits of each example. Throws InputError if they are not numbers. */
export function forward<T>(
  model: Loaded,
  shard: Shard,
  call: Call,
  read: (logits: Float32Array, index: number) => T,
): Promise<T[]> {
  const { pool, job } = model;
  return pool.use(job, model.results, async (engine, layers) => {
    // `begin` loads the parameters. It requires a learning rate, although no step follows.
    await engine.begin(model.parameters, job.manifest.optimizer.learning_rate);
    const results: T[] = [];
    await inPasses(model, shard.count, call, async (start, end) => {
      const features = await (layers ?? engine).features(shard.inputs(start, end), end - start);
      for (const logits of await logitsFor(model, engine, features, end - start)) {
        // One NaN or +Infinity makes the maximum non-finite. A single logit of -Infinity is just a probability of 0.
        const largest = logits.reduce((most, logit) => Math.max(most, logit));
        if (!Number.isFinite(largest)) {
          const hint = 'Scale vectors to values near 0, and leave out empty texts.';
          throw new InputError('examples', `the outputs for example ${results.length} are not finite`, hint);
        }
        results.push(read(logits, results.length));
      }
      call.emit('onProgress', { loaded: end, total: shard.count });
    });
    return results;
  });
}
