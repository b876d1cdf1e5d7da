/**
 * Carries out `Model.fit` in the worker. All examples first pass through the model's frozen layers, once. The epochs
 * then train the remaining layers on these features.
 */
import type { Engine } from '../../training/engine';
import { Features } from '../../training/features';
import type { FrozenLayers } from '../../training/frozen_layers';
import { sizeOf } from '../../training/manifest';
import type { EpochResult, Evaluation } from '../api';
import { type FitSchedule, type FitRequest, isLabelled, scheduleFit } from './fit_schedule';
import { atOnce, type Data, dataOf, inPasses, logitsFor } from './forward';
import type { Loaded } from './load';
import type { Call } from './messages';
import { InputError } from './problems';

/** 2 GiB for the results of the frozen layers, which `fit` computes once for all examples. */
const MAX_FEATURE_BYTES = 2 ** 31;

interface Prepared extends Data {
  readonly features: Features;
}

/** Train, update `model.parameters`, and return the result of each epoch. Throws InputError. */
export async function fit(model: Loaded, request: FitRequest, call: Call): Promise<EpochResult[]> {
  const { pool, job } = model;
  const { manifest } = job;
  const schedule = scheduleFit(request, manifest.optimizer.learning_rate, model.trainedEpochs);
  const sets = [request.training, request.validation].filter(isLabelled);
  const count = sets.reduce((sum, { examples }) => sum + examples.length, 0);
  const featuresPerExample = sizeOf(manifest.step!.features);
  const most = Math.floor(MAX_FEATURE_BYTES / Float32Array.BYTES_PER_ELEMENT / featuresPerExample);
  const hasFrozenLayers = Boolean(manifest.files.prefix);
  if (hasFrozenLayers && count > most) {
    throw new InputError('examples', `this model trains on at most ${most} examples at a time`, 'Give them in parts.');
  }
  // Fail before the examples are converted if no engine can train the model, or if memory is too small for it.
  await pool.choose({ ...job, batch: schedule.batchSize });
  const data = [await dataOf(model, request.training, call)];
  if (isLabelled(request.validation)) data.push(await dataOf(model, request.validation, call).catch(aboutValidation));
  const training = new Training(model, schedule, data, call);
  await pool.use(job, model.results, (engine, layers) => training.continueWith(engine, layers));
  return training.results;
}

/** Throw an error again, and say that it is about the examples for validation. */
function aboutValidation(error: unknown): never {
  if (!(error instanceof InputError)) throw error;
  throw new InputError(error.code, `in \`validation\`, ${error.message}`, error.hint);
}

/** The progress of one call of `fit`, which survives a change of the engine. */
class Training {
  readonly results: EpochResult[] = [];
  /**
   * The mean loss of each trained epoch. An epoch is added here after its training, and to `results` after its
   * validation. So if an engine fails in between, the next one only repeats the validation.
   */
  readonly #losses: number[] = [];

  /** `data` contains the training examples, followed by the validation examples if the page gave separate ones. */
  constructor(
    private readonly model: Loaded,
    private readonly schedule: FitSchedule,
    private readonly data: readonly Data[],
    private readonly call: Call,
  ) {}

  /**
   * Train the remaining epochs. If an engine fails, the next one continues after the last complete epoch. `layers`
   * caches the outputs of the frozen layers, and is null if that is not worthwhile.
   */
  async continueWith(engine: Engine, layers: FrozenLayers | null): Promise<void> {
    const { model, schedule, results } = this;
    await engine.begin(model.parameters, schedule.learningRate);
    const [training, separate] = (await this.#prepare(engine, layers)) as [Prepared, Prepared?];
    // Without separate examples, validate on the training examples that the schedule holds out, if any.
    const validationData = separate ?? training;
    const validationIndices = separate ? [...separate.truths.keys()] : schedule.heldOut;
    for (let epoch = results.length; epoch < schedule.epochs; epoch++) {
      this.#losses[epoch] ??= await this.#trainEpoch(engine, training, epoch);
      let result: EpochResult = { epoch: epoch + 1, loss: this.#losses[epoch]! };
      if (validationIndices.length > 0) {
        result = { ...result, validation: await this.#validate(engine, validationData, validationIndices) };
      }
      results.push(result);
      this.call.emit('onEpoch', results.at(-1));
    }
  }

  /** Pass all examples through the frozen layers. `inPasses` divides them into batches of `atOnce` to save memory. */
  async #prepare(engine: Engine, layers: FrozenLayers | null): Promise<Prepared[]> {
    const { model, call } = this;
    const total = this.data.reduce((sum, { shard }) => sum + shard.count, 0);
    const prepared: Prepared[] = [];
    let loaded = 0;
    for (const data of this.data) {
      const features = new Features(engine, layers, data.shard, atOnce(model), call.proceed);
      await inPasses(model, data.shard.count, call, async (start, end) => {
        await features.compute(start, end);
        loaded += end - start;
        call.emit('onProgress', { loaded, total });
      });
      prepared.push({ ...data, features });
    }
    return prepared;
  }

  /** Train one epoch, and return its mean loss. The model keeps the new parameters, also if the page interrupts. */
  async #trainEpoch(engine: Engine, data: Prepared, epoch: number): Promise<number> {
    const { model, schedule, call } = this;
    const batches = schedule.batches(epoch);
    let lossSum = 0;
    const keepParameters = async (): Promise<void> => {
      const parameters = await engine.parameters();
      if (!Number.isFinite(lossSum) || !parameters.every(Number.isFinite)) {
        throw new InputError('diverged', `the loss became infinite in epoch ${epoch + 1}, whose steps were undone`);
      }
      model.parameters = parameters;
      model.trainedEpochs += 1;
    };
    for (const [step, indices] of batches.entries()) {
      await call.proceed().catch(async (interrupted: unknown) => {
        if (step > 0) await keepParameters();
        throw interrupted;
      });
      const loss = await this.#step(engine, data, indices);
      lossSum += loss * indices.length;
      // After this break, `keepParameters` throws, and the model keeps the parameters of the previous epoch.
      if (!Number.isFinite(loss)) break;
      call.emit('onStep', { step: epoch * batches.length + step + 1, steps: schedule.epochs * batches.length, loss });
    }
    await keepParameters();
    return lossSum / schedule.trained.length;
  }

  /** Take one optimizer step on the examples at these indices, and return its loss. */
  #step(engine: Engine, { shard, truths, features }: Prepared, indices: readonly number[]): Promise<number> {
    const { scores, classes } = this.model;
    const inputs = features.ofExamples(indices);
    if (scores.targetScale !== null) {
      const values = indices.map((index) => truths[index]!);
      return engine.trainTowards!(inputs, scores.targetsOf(values));
    }
    const targets = indices.flatMap((index) => {
      // The page may have named its own classes, so a class's index can differ from that of its output.
      const output = classes.outputs[truths[index]!]!;
      // Only the shard of a language model has `targets`, which returns one for each position of the text.
      return shard.targets?.(index, output) ?? output;
    });
    return engine.trainStep(inputs, targets);
  }

  async #validate(engine: Engine, data: Prepared, indices: readonly number[]): Promise<Evaluation> {
    const { model } = this;
    const truths = indices.map((index) => data.truths[index]!);
    const results: Evaluation[] = [];
    await inPasses(model, indices.length, this.call, async (start, end) => {
      const features = data.features.ofExamples(indices.slice(start, end));
      const outputs = await logitsFor(model, engine, features, end - start);
      // `results.length` is the example's index in `truths`, across all batches.
      for (const logits of outputs) results.push(model.scores.compare(logits, truths[results.length]!));
    });
    return model.scores.combine(results, truths);
  }
}
