/**
 * Queues the work of the training worker: the tasks that the gateway assigns, and the guesses that the page requests in
 * between. They share one engine, so they run one after another.
 */
import { type FeatureCache, MemoryFeatures } from '../objects/feature_cache';
import { sha256Hex } from '../objects/digest';
import type { ObjectStore } from '../objects/store';
import { type Policy, RefusalError } from '../privacy/policy';
import { TOKENIZER } from '../schemas/generated/constants';
import type { Manifest } from '../schemas/generated/manifest';
import type { Ref, Task } from '../schemas/generated/protocol';
import { Admission } from './admission';
import { sumClasses } from './class_sums';
import { messageOf } from './engine';
import { EnginePool, type PoolOptions } from './engine_pool';
import { Features } from './features';
import { Interrupted, yieldToEvents } from './interruption';
import type { Shard } from './kind';
import { guessesOf, logitsOf } from './logits';
import { parseManifest } from './manifest';
import { forwardBatch } from './memory';
import { type OwnExamples, withVerdicts } from './own_examples';
import { type RoundInputs, Rounds } from './round_inputs';
import { type OnProgress, runTask } from './task';
import type { TrainerCommand, TrainerEvent } from './trainer';
import { readVector } from './user_state';

type GuessCommand = Extract<TrainerCommand, { readonly type: 'guess' }>;

/** Most bytes of shards in the memory of a headless tab. 2,000 photos of 224 × 224 pixels have 301 MB. */
const KEPT_SHARD_BYTES = 320 * 2 ** 20;
/** Fewest milliseconds between two reports of a headless tab's progress. One costs about as much as a short step. */
const HEADLESS_PROGRESS_MS = 200;

export class TaskRunner {
  /** The running task. If it `isMasked`, the reason for a failure must not leave this device. */
  #current: { readonly lease: string; dropped: boolean; isMasked: boolean } | null = null;
  readonly #rounds: Rounds;
  readonly engines: EnginePool;
  readonly #admission = new Admission((reason) => this.emit({ type: 'own.unused', reason }));
  /** What the frozen layers compute for the person's own examples. It is never written to the device. */
  #ownFeatures = new MemoryFeatures();
  /** The decoded own examples, which are reused until they or the model's files (`artifacts`) change. */
  #ownShard: { readonly own: OwnExamples; readonly artifacts: string; readonly shard: Shard } | null = null;
  /** The shards of one run that a headless tab keeps in memory, by digest. */
  readonly #shards = new Map<string, Uint8Array<ArrayBuffer>>();
  /** The run that `#shards` belongs to, and the bytes of all shards loaded for it, including those beyond the limit. */
  #kept = { run: '', bytes: 0 };
  #progressAt = -Infinity;
  /** The id of the newest guess of each series. */
  readonly #newestGuesses = new Map<number, number>();
  /** The end of the chain of work. Tasks and predictions share the engine, so they must not overlap. */
  #queue: Promise<void> = Promise.resolve();

  constructor(
    options: PoolOptions,
    private readonly objects: ObjectStore,
    private readonly emit: (event: TrainerEvent, transfer?: Transferable[]) => void,
    /** What the frozen layers compute for users' examples. */
    private readonly usersFeatures: FeatureCache = new MemoryFeatures(),
    private readonly isHeadless = false,
  ) {
    this.engines = new EnginePool(options, objects, emit);
    this.#rounds = new Rounds(objects, this.engines);
  }

  /**
   * Download the data of a task in advance. A failure is ignored here, because it recurs and is reported when the task
   * runs.
   */
  async prepare(task: Task): Promise<void> {
    const missing = this.#notInMemory(task);
    this.objects.need('next task', [task.spec, ...missing]);
    await Promise.allSettled([this.#rounds.get(task.spec), ...missing.map((ref) => this.objects.get(ref))]);
  }

  #notInMemory(task: Task): readonly Ref[] {
    return userObjects(task).filter(({ sha256 }) => !this.#shards.has(sha256));
  }

  /** Open the model with this manifest ahead of its first task. A failure is ignored, as in `prepare`. */
  open(artifacts: Ref): Promise<void> {
    const open = async (): Promise<void> => {
      const manifest = parseManifest(await this.objects.get(artifacts));
      // The batch size is not known yet, so the memory is checked for the smallest one.
      await this.engines.open({ artifacts: artifacts.sha256, manifest, batch: 1 });
    };
    this.#queue = this.#queue.then(open).catch(() => undefined);
    return this.#queue;
  }

  /** Run the task after all tasks and classifications requested before it. The returned promise never rejects. */
  run(lease: string, task: Task): Promise<void> {
    this.#queue = this.#queue.then(() => this.#run(lease, task));
    return this.#queue;
  }

  /** Abandon the task at its next step, if it is running. */
  drop(lease: string): void {
    if (this.#current?.lease === lease) this.#current.dropped = true;
  }

  async #run(lease: string, task: Task): Promise<void> {
    this.#current = { lease, dropped: false, isMasked: false };
    try {
      await this.#train(lease, task);
    } catch (error) {
      if (error instanceof Interrupted) this.emit({ type: 'dropped', lease });
      else if (error instanceof RefusalError) this.emit({ type: 'refused', lease, reason: error.message });
      else this.emit({ type: 'failed', lease, reason: messageOf(error), isMasked: this.#current.isMasked });
    } finally {
      this.#current = null;
    }
  }

  /** Do a task and emit its update. Throws Interrupted if it is dropped, and RefusalError if the policy forbids it. */
  async #train(lease: string, task: Task): Promise<void> {
    const started = performance.now();
    let engineReadyAt = started;

    // 1. Load the round, and check that the tab may train for it.
    this.objects.need('task', [task.spec, ...this.#notInMemory(task)]);
    const round = await this.#rounds.get(task.spec);
    const { spec, manifest, taskType, base, control, personal } = round;
    const { terms, pack } = await this.#admission.admit(task, spec);

    // 2. Choose the examples. The user's shard is loaded even if own examples replace it. Otherwise a gateway could
    //    withhold the shard, and conclude from a finished task that this person has own examples.
    const usersShard = task.shard && (await this.#shardBytes(task.run, task.shard));
    this.#current!.isMasked = terms !== null;
    const own = await this.#admission.ownFor(task, spec, terms);
    // `ownFor` has thrown if there are no examples.
    const id = `${spec.artifacts.sha256} ${task.shard?.sha256}`;
    const shard = own === null ? { ...taskType.decode(usersShard!), id } : this.#shardOf(own, round);
    const state =
      task.state === null ? null : readVector(await this.objects.get(task.state), base.length, "the user's state");
    const trainedTask = own === null ? task : { ...task, labels: own.labels, weights: [] };
    // Masks do not hide the task's duration, which would tell how many own examples were misclassified.
    const select = own !== null && terms !== null ? 'all' : spec.select;
    const usedSpec = { ...spec, select };
    this.emit({
      type: 'started',
      lease,
      exhibit: this.isHeadless ? { type: 'texts', texts: [] } : shard.exhibit,
      tokenizer: manifest.files[TOKENIZER] ?? null,
      classes: manifest.model.classes,
      select,
      kind: spec.kind,
      own: own !== null,
      terms,
    });

    // 3. Train. If an engine fails, the next one starts over.
    const featureCache = own === null ? this.usersFeatures : this.#ownFeatures;
    const result = await this.engines.use(round.job, featureCache, (engine, layers) => {
      engineReadyAt = performance.now();
      const onProgress: OnProgress = async (progress, predictions) => {
        if (!this.isHeadless || performance.now() - this.#progressAt >= HEADLESS_PROGRESS_MS) {
          this.#progressAt = performance.now();
          this.emit({ type: 'progress', lease, progress, predictions });
        }
        // Let the worker receive messages, since one of them may drop this task.
        await yieldToEvents();
        if (this.#current?.dropped) throw new Interrupted();
      };
      const isOver = (): boolean => performance.now() - started >= 1000 * (spec.time_limit_s ?? Infinity);
      const atOnce = forwardBatch(manifest);
      const inputs = { task: trainedTask, spec: usedSpec, shard, base, state, control, personal, layers, atOnce };
      if (spec.sums > 0) return sumClasses(inputs, taskType, engine, onProgress);
      return runTask(inputs, taskType, engine, onProgress, isOver);
    });

    // 4. Pack the update. Only a classroom lesson sets `scale`, to show what a cheating client can do.
    const scale = own?.scale;
    if (scale !== undefined) result.delta.set(result.delta.map((value) => scale * value));
    const counted = own ? withVerdicts(result.metrics, own, isRegression(manifest)) : result.metrics;
    const metrics = { ...counted, fetch_s: (engineReadyAt - started) / 1000 };
    const upload = await pack({ ...result, metrics }, /* isOwn */ own !== null);
    const sha256 = await sha256Hex(upload.bytes);
    // Check the terms again, because the person may have demanded more protection during the training.
    this.#admission.check(terms);
    this.emit({ type: 'done', lease, ...upload, sha256 }, [upload.bytes.buffer]);
  }

  /**
   * Return a user's shard. A headless tab keeps shards in memory, because reading and verifying photos again would take
   * a third of the time of a task whose features are cached.
   */
  async #shardBytes(run: string, shard: Ref): Promise<Uint8Array<ArrayBuffer>> {
    if (this.#kept.run !== run) {
      this.#shards.clear();
      this.#kept = { run, bytes: 0 };
    }
    const inMemory = this.#shards.get(shard.sha256);
    if (inMemory !== undefined) return inMemory;
    const bytes = await this.objects.get(shard);
    if (this.isHeadless) {
      this.#kept.bytes += shard.size;
      if (this.#kept.bytes <= KEPT_SHARD_BYTES) this.#shards.set(shard.sha256, bytes);
    }
    return bytes;
  }

  #shardOf(own: OwnExamples, { job: { artifacts }, taskType }: RoundInputs): Shard {
    if (this.#ownShard?.own !== own || this.#ownShard.artifacts !== artifacts) {
      this.#ownShard = { own, artifacts, shard: taskType.decode(own.shard) };
    }
    return this.#ownShard.shard;
  }

  /** From now on refuse the runs that do not meet this policy. */
  follow(policy: Policy): void {
    this.#admission.policy = policy;
    this.emit({ type: 'policy' });
  }

  /**
   * From now on train on these examples once in each round. Null ends this, and deletes what
   * the frozen layers have computed for the person.
   */
  trainOn(own: OwnExamples | null): void {
    this.#admission.own = own;
    if (own !== null) return;
    this.#queue = this.#queue.then(() => {
      this.#ownFeatures = new MemoryFeatures();
      this.#ownShard = null;
    });
  }

  /**
   * Predict the classes of a shard's examples with a model of a run, in the same queue as the tasks. The promise never
   * rejects.
   */
  guess(command: GuessCommand): Promise<void> {
    const { own } = this.#admission;
    const { id, series } = command;
    if (series !== undefined) this.#newestGuesses.set(series, id);
    // Models can arrive faster than they predict, and a backlog of guesses would hold up the tasks.
    const isOutdated = (): boolean => series !== undefined && this.#newestGuesses.get(series) !== id;
    this.#queue = this.#queue.then(() => (isOutdated() ? undefined : this.#guess(command, own)));
    return this.#queue;
  }

  /** Emit the `top` classes of each example. By default, the round's base model classifies the own examples. */
  async #guess({ id, spec, model, shard: bytes, top }: GuessCommand, own: OwnExamples | null): Promise<void> {
    try {
      const round = await this.#rounds.get(spec);
      const { taskType, base, manifest } = round;
      const modelBytes = model && (await this.objects.get(model, round.spec.run));
      const weights = modelBytes ? readVector(modelBytes, base.length, 'the model') : base;
      const shard = bytes === null ? this.#shardOf(own!, round) : taskType.decode(bytes);
      // Features are cached by range of examples. Using the same ranges as a task lets that task reuse them.
      const atOnce = Math.min(taskType.predictBatchSize, forwardBatch(manifest));
      const logits = await this.engines.use(round.job, this.#ownFeatures, async (engine, layers) => {
        await engine.begin(weights, round.spec.learning_rate);
        const features = new Features(engine, layers, shard, atOnce, yieldToEvents);
        const all: Float32Array[] = [];
        for (let start = 0; start < shard.count; start += atOnce) {
          const count = Math.min(atOnce, shard.count - start);
          const outputs = await engine.predict(await features.compute(start, start + count), count);
          all.push(...logitsOf(outputs, count, manifest.model.classes.length));
        }
        return all;
      });
      this.emit({ type: 'guessed', id, guesses: logits.map((ofExample) => guessesOf(manifest, ofExample, top)) });
    } catch (error) {
      this.emit({ type: 'no.guess', reason: messageOf(error) });
    }
  }
}

/** Return the objects that only this task of its round needs. */
function userObjects({ shard, state }: Task): readonly Ref[] {
  return [shard, state].filter((ref) => ref !== null);
}

const isRegression = ({ model }: Manifest): boolean => 'quantity' in model && Boolean(model.quantity);
