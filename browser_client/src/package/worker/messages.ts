/**
 * The messages between a web page and the worker in which its `Model` predicts and trains. The page sends a `call`,
 * receives any number of events, and then one `result` or `error`. The worker runs one call at a time.
 */
import type { SharedModel } from '../../schemas/generated/gateway';
import type { Ref } from '../../schemas/generated/protocol';
import type { About, Row } from '../api';

/**
 * Where the worker finds the model of a federated run. For a run on a table, `dataset` has the columns and the scaling
 * of their values. Its type is unknown, because the page passes it on unchecked for the worker to validate.
 */
export interface RunSource {
  readonly url: string;
  readonly token: string;
  readonly run: string;
  readonly artifacts: Ref;
  readonly dataset: unknown;
}
/** A run, with the version of its model that web pages get now. */
export type SharedSource = RunSource & { readonly shared: SharedModel };

/** Where a model is loaded from: a URL, a run, or files with their paths. A single file is a ZIP file. */
export type Source = string | SharedSource | readonly (readonly [path: string, file: Blob])[];
/** An example as the page gave it. It has not been checked yet, so at run time it can have any type. */
export type SentExample = Blob | ImageBitmap | ImageData | ArrayLike<number> | string | Row;

export interface Labelled {
  readonly examples: readonly SentExample[];
  readonly labels: readonly (string | number)[];
}

/**
 * A visitor's examples, converted for a run's model. `labels` are class indices. `noun` is the consent's word for the
 * examples, such as "images".
 */
export interface Converted {
  readonly noun: string;
  readonly shard: Uint8Array<ArrayBuffer>;
  readonly labels: readonly number[];
}

/**
 * One example in the form in which a visitor's browser stores it for training. `id` is the digest of its shard. `label`
 * is the name of its class or a numeric target, and `index` is the class that the model trains on.
 */
export interface Keepable {
  readonly id: string;
  readonly label: string | number;
  readonly index: number;
  /**
   * The model trains on `shard`. `example` is a copy that the page can display in the list of stored examples. For an
   * image, that copy is the bytes of a small image file.
   */
  readonly content: {
    readonly shard: Uint8Array<ArrayBuffer>;
    readonly example: ArrayBuffer | ArrayLike<number> | string | Row;
  };
}

/**
 * A call of a method of the worker's `LocalModel`, or the request to cancel the running call. `options` are the names
 * of the options that the page gave, so that the worker can refuse unknown ones. It is false if they were not an
 * object.
 */
export type ToWorker =
  | {
      readonly type: 'call';
      readonly method: string;
      readonly request: unknown;
      readonly options: readonly string[] | false;
    }
  | { readonly type: 'interrupt' };

/** The callbacks that a page can pass as options: for loaded bytes or examples, for each step, and for each epoch. */
export type EventName = 'onProgress' | 'onStep' | 'onEpoch';

/** The arguments of a FedbusError. */
export interface Problem {
  readonly code: string;
  readonly message: string;
  readonly hint: string | undefined;
}

/** A message from the worker. Each call ends with a `result` or an `error`. */
export type Reply =
  /** The page should call the running call's callback `name` with this value. */
  | { readonly type: 'event'; readonly name: EventName; readonly value: unknown }
  /** Describes the model. It is sent on loading, and after changes, as when the CPU takes over from a failed GPU. */
  | { readonly type: 'about'; readonly about: About }
  /** The method has returned this value. */
  | { readonly type: 'result'; readonly value: unknown }
  /** The method has thrown. The page rejects the call with a FedbusError made from these fields. */
  | ({ readonly type: 'error' } & Problem)
  /** The page's Content-Security-Policy blocks something that the worker needs. */
  | { readonly type: 'blocked'; readonly message: string };

/** The means by which a method in the worker reaches the page during a call. */
export interface Call {
  /** Have the page call its callback with this name. */
  emit(name: EventName, value: unknown): void;
  /** Throw Interrupted if the page has sent `interrupt`. Long methods await this between their steps. */
  proceed(): Promise<void>;
}
