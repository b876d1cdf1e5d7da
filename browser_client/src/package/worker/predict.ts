/** Carries out `Model.predict` in the worker. A text that is too long for a classifier is read in pieces. */
import { type Pieces, strongestEvidence } from '../../texts/pieces';
import type { Prediction, Progress } from '../api';
import { forward, shardOf } from './forward';
import type { Loaded } from './load';
import type { Call, SentExample } from './messages';

/** Return the `top` most probable classes of each example. Throws InputError. */
export async function predict(
  model: Loaded,
  examples: readonly SentExample[],
  top: number,
  call: Call,
): Promise<Prediction[][]> {
  const shard = await shardOf(model, examples, call);
  const longTexts = await model.converter.longTexts(examples, call.proceed);
  const total = examples.length;
  let finished = total - longTexts.size;
  // All examples pass together first, so that errors have the page's indices. A long text is not finished then.
  const emit: Call['emit'] = (name, progress) => {
    call.emit(name, { loaded: Math.min(finished, (progress as Progress).loaded), total });
  };
  const results = await forward(model, shard, { ...call, emit }, (logits) => model.scores.predictions(logits, top));
  for (const [index, pieces] of longTexts) {
    const isDivided = pieces.texts.length > 0;
    const predictions = isDivided ? await predictPieces(model, pieces, top, call) : results[index]!;
    const reading = { pieces: isDivided ? pieces.texts.length : 1, isCut: pieces.isCut };
    results[index] = predictions.map((prediction) => ({ ...prediction, ...reading }));
    finished += 1;
    call.emit('onProgress', { loaded: finished, total });
  }
  return results;
}

async function predictPieces(model: Loaded, { texts }: Pieces, top: number, call: Call): Promise<Prediction[]> {
  const withoutProgress = { ...call, emit: () => undefined };
  const shard = await shardOf(model, texts, call);
  const logits = await forward(model, shard, withoutProgress, (ofPiece) => ofPiece.slice());
  return model.scores.predictions(strongestEvidence(logits, model.classes.outputs), top);
}
