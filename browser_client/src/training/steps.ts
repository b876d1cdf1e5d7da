/** Turns the batches of a task into the steps that an engine trains on, for `runTask`. */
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

/** Join the steps that only repeat examples. For a large head, one example takes nearly as long as many. */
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
  /** The steps of one epoch. They are kept if features are, so that those of generated examples are computed once. */
  #kept: readonly Step[] | null = null;

  /** `batches` returns those of one epoch. `areRepeated` is true if the task uses them more than once. */
  constructor(
    private readonly features: Features,
    private readonly batches: () => Iterable<Batch>,
    private readonly areRepeated: boolean,
  ) {}

  /** Return the steps of `count` epochs. They are the same in each epoch. */
  async *epochs(count: number): AsyncGenerator<Step> {
    for (let epoch = 0; epoch < count; epoch++) yield* this.#kept ?? this.#newEpoch();
  }

  async *#newEpoch(): AsyncGenerator<Step> {
    const mayKeep = this.areRepeated && this.features.areKept;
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
