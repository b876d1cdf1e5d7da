/**
 * Turns the batches of a task into the steps that an engine trains on.
 *
 * A run that trains on the model's mistakes can also repeat the examples that the model gets right. These do not count
 * as trained.
 */
import { MAX_JOINED } from '../schemas/generated/constants';
import { joined } from './batch_values';
import type { Features } from './features';
import type { Batch } from './kind';

export interface Step {
  /** The number of examples that count as trained. It is 0 if the step only repeats what the model gets right. */
  readonly examples: number;
  /** The inputs of the trained layers. */
  readonly features: Float32Array<ArrayBuffer>;
  readonly targets: readonly number[];
}

/**
 * Join consecutive steps that only repeat examples into one, up to `MAX_JOINED` at a time. This saves time, because
 * with a large last layer, a step on one example takes nearly as long as a step on many.
 */
export async function* withJoinedRepetitions(steps: AsyncIterable<Step>): AsyncGenerator<Step> {
  const waiting: Step[] = [];
  const asOne = (parts: Step[]): Step => ({
    examples: 0,
    features: joined(parts.map(({ features }) => features)),
    targets: parts.flatMap(({ targets }) => targets),
  });
  for await (const step of steps) {
    const isRepetition = step.examples === 0;
    const endsGroup = !isRepetition || waiting.length >= MAX_JOINED;
    if (endsGroup && waiting.length > 0) yield asOne(waiting.splice(0));
    if (isRepetition) waiting.push(step);
    else yield step;
  }
  if (waiting.length > 0) yield asOne(waiting);
}

/** The training steps of a task, with the features that the trained layers take. */
export class TrainingSteps {
  /**
   * The steps of the first epoch, so that later epochs need not compute the features of generated examples again. It
   * stays null if the examples' own features are already too large to keep in memory.
   */
  #kept: readonly Step[] | null = null;

  /** `batches` returns the batches of one epoch. `areReused` is true if the task passes over them more than once. */
  constructor(
    private readonly features: Features,
    private readonly batches: () => Iterable<Batch>,
    private readonly areReused: boolean,
  ) {}

  /** Return the steps of `count` epochs. They are the same in each epoch. */
  async *epochs(count: number): AsyncGenerator<Step> {
    for (let epoch = 0; epoch < count; epoch++) yield* this.#kept ?? this.#newEpoch();
  }

  async *#newEpoch(): AsyncGenerator<Step> {
    const mayKeep = this.areReused && this.features.areKept;
    const steps: Step[] = [];
    for (const batch of this.batches()) {
      const features = await this.features.ofBatch(batch);
      const examples = batch.indices.length + batch.generatedCount - (batch.repeated ?? 0);
      const step = { examples, features, targets: batch.targets };
      if (mayKeep) steps.push(step);
      yield step;
    }
    if (mayKeep) this.#kept = steps;
  }
}
