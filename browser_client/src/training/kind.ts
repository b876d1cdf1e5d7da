/**
 * The interface of a task type. Each module in `kinds/` is one task type, as each in agents/core/learning/task_types is
 * in Python.
 */
import type { Manifest } from '../schemas/generated/manifest';
import type { Task, TaskSpec } from '../schemas/generated/protocol';
import { moduleName } from './engine';
import type { Images, Rows } from './shards';
import type { Thinning } from './vit/encoder';

/**
 * The batch of one training step: examples of the user's shard, followed by generated ones, such as augmented copies.
 */
export interface Batch {
  /**
   * Indices in the shard. They are enough, because the inputs of the trained layers for these examples were already
   * computed for the prediction.
   */
  readonly indices: readonly number[];
  /** The model's inputs for the generated examples. They may be computed on access. */
  readonly generatedInputs: Float32Array<ArrayBuffer>;
  readonly generatedCount: number;
  /**
   * Describes how the generated examples were made from the example `indices[0]`, as a key for caching their features.
   * It is set only if they are the same in every round.
   */
  readonly recipe?: string;
  /** A Vision Transformer may look at only one in this many patches of the generated examples, to save time. */
  readonly thinning?: Thinning;
  /**
   * The number of examples to leave out of the reported count of trained examples. They are duplicates within the
   * batch, or examples that the model already gets right and only rehearses.
   */
  readonly repeated?: number;
  /** The target classes: one for each example, or one for each token of a text. */
  readonly targets: readonly number[];
}

/**
 * A user's examples as the page shows them, in their order. `type` is also the page's word for them.
 *
 * `vectors` are probably flattened square images, and any other vectors are `rows` of a table. `windows` are pieces of
 * a long text, whose next token is predicted. `texts` are classified as a whole, and come as `tokens` if only the run's
 * tokenizer can decode them.
 */
export type Exhibit =
  | { readonly type: 'images'; readonly pictures: Images }
  | { readonly type: 'vectors'; readonly pictures: Images; readonly rows: Rows<Float32Array> }
  | { readonly type: 'rows'; readonly rows: Rows<Float32Array> }
  | { readonly type: 'windows' | 'texts'; readonly texts: readonly string[] }
  | { readonly type: 'texts'; readonly tokens: readonly (readonly number[])[] };

export interface Shard {
  /** Identifies the examples and the model, as a key for caching. Examples added in this browser have no id. */
  readonly id?: string;
  readonly count: number;
  readonly exhibit: Exhibit;
  /** Return the model's inputs for the examples from `start` to before `end`, by default for all. */
  inputs(start?: number, end?: number): Float32Array<ArrayBuffer>;
  /** Return the targets of the example at an index, if it has several, such as one for each token of a text. */
  targets?(index: number, label: number): readonly number[];
  /** Return the steps of one epoch on the examples at the chosen indices, which must all have labels. */
  batches(chosen: readonly number[], task: Task, spec: TaskSpec): Iterable<Batch>;
}

/** A task type, opened for one model. */
export interface TaskType {
  /** Examples to predict at a time, so that their outputs need little memory. */
  readonly predictBatchSize: number;
  /** Read a user's examples. Throws CheckError if the shard is damaged or for another task type. */
  decode(shard: Uint8Array<ArrayBuffer>): Shard;
  /** Return the predicted class of each of `count` examples. */
  predictions(outputs: Float32Array, count: number): number[];
}

/** Each module in `kinds/` exports this function as `openKind`. It throws CheckError for another task type's model. */
export type OpenKind = (model: Manifest['model']) => TaskType;

/** The client does not know this task type. */
class TaskTypeError extends Error {
  override readonly name = 'TaskTypeError';
  readonly code = 'task_kind_unknown';
}

const MODULES = import.meta.glob<OpenKind>('./kinds/*.ts', { eager: true, import: 'openKind' });
const TASK_TYPES = new Map(Object.entries(MODULES).map(([path, open]) => [moduleName(path), open]));

/** Return the task type that a spec names. Throws TaskTypeError if `kinds/` has no such module. */
export function taskTypeOf({ kind: name }: Pick<TaskSpec, 'kind'>): OpenKind {
  const open = TASK_TYPES.get(name);
  if (open !== undefined) return open;
  const available = [...TASK_TYPES.keys()].sort().join(', ');
  throw new TaskTypeError(`unknown kind of task ${JSON.stringify(name)}; available: ${available}. Reload the page.`);
}
