/** What a page and the worker of its `Model` send each other. The worker runs one call at a time. */
import type { SharedModel } from '../../schemas/generated/gateway';
import type { Ref } from '../../schemas/generated/protocol';
import type { About, Row } from '../api';

/** A run at a gateway. `dataset` has its table and scaling, which the worker checks. */
export interface RunSource {
  readonly url: string;
  readonly token: string;
  readonly run: string;
  readonly artifacts: Ref;
  readonly dataset: unknown;
}
export type SharedSource = RunSource & { readonly shared: SharedModel };

/** An address, a run, or files with their paths. A single file is a ZIP file. */
export type Source = string | SharedSource | readonly (readonly [path: string, file: Blob])[];
/** An example as the page gave it, so it may also be anything else. */
export type SentExample = Blob | ImageBitmap | ImageData | ArrayLike<number> | string | Row;

export interface Labelled {
  readonly examples: readonly SentExample[];
  readonly labels: readonly (string | number)[];
}

/** A visitor's examples for a run's model. `noun` is what the visitor calls them. */
export interface Converted {
  readonly noun: string;
  readonly shard: Uint8Array<ArrayBuffer>;
  readonly labels: readonly number[];
}

/** One example for a run with visitors. `id` is the digest of its shard, and `index` its class. */
export interface Keepable {
  readonly id: string;
  readonly label: string | number;
  readonly index: number;
  /** `example` is for showing. An image is the bytes of a small file. */
  readonly content: {
    readonly shard: Uint8Array<ArrayBuffer>;
    readonly example: ArrayBuffer | ArrayLike<number> | string | Row;
  };
}

/** `options` are the names of the options that the page gave, or false if it gave no object. */
export type ToWorker =
  | {
      readonly type: 'call';
      readonly method: string;
      readonly request: unknown;
      readonly options: readonly string[] | false;
    }
  | { readonly type: 'interrupt' };

export type EventName = 'onProgress' | 'onStep' | 'onEpoch';

/** The arguments of a FedbusError. */
export interface Problem {
  readonly code: string;
  readonly message: string;
  readonly hint: string | undefined;
}

export type Reply =
  | { readonly type: 'event'; readonly name: EventName; readonly value: unknown }
  | { readonly type: 'about'; readonly about: About }
  | { readonly type: 'result'; readonly value: unknown }
  | ({ readonly type: 'error' } & Problem)
  /** The page's Content-Security-Policy blocks something that the worker needs. */
  | { readonly type: 'blocked'; readonly message: string };

/** The page's side of the running call. */
export interface Call {
  emit(name: EventName, value: unknown): void;
  /** Throw Interrupted if the page does not want the result any more. */
  proceed(): Promise<void>;
}
