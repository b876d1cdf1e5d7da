/**
 * The public types of fedbus-client. The module imports nothing, so that the package's declarations are complete.
 *
 * A page can train a model by itself, or join a run at a fedbus server, the gateway. The run's current model is its
 * shared model. A run with visitors learns from answers, which are examples that the people on a website have labelled.
 * In a protected run, updates are masked, so that only their sum can be read.
 */

/** Settings for everything that loads later. */
export interface Env {
  /**
   * The folder with the package's files. By default, they are beside `client.js`, or where the bundler has put them.
   */
  files?: string | URL;
  /** Threads for training on the CPU. More than one needs a cross-origin isolated page. */
  threads?: number;
  /** Limit for the downloads that the browser keeps, by default 1 GiB. With 0, it keeps none. */
  cacheBytes?: number;
}

/**
 * An image file, `<img>`, `<canvas>`, the current frame of a `<video>`, or `ImageData`. It is resized for the model,
 * and transparent areas become white.
 */
export type Example = ImageBitmapSource | ArrayLike<number> | string | Row;
/** The cells of a row by the names of their columns, for a run on a table. */
export type Row = Readonly<Record<string, string | number | boolean | null>>;
/** Images, vectors or texts, such as an array or a `FileList`. A model takes one of the three. */
export type Examples = Iterable<Example> | ArrayLike<Example>;
/**
 * For each example a class name or index. For a model that estimates a number, the number itself. For a language model,
 * the next token.
 */
export type Labels = Iterable<string | number> | ArrayLike<string | number>;

/**
 * `auto` measures GPU and CPU, and takes the faster one. `wasm` is the CPU. Only `auto` uses the faster kernels for a
 * ViT with int8 layers. Safari and all browsers on iOS count as having no WebGPU, because its runtime crashes there.
 */
export type Device = 'auto' | 'wasm' | 'webgpu';

export interface Prediction {
  readonly label: string;
  /** The probability of the class, from 0 to 1. */
  readonly score: number;
  /** The estimate, if the model estimates a number. It then makes one prediction, whose score is 1. */
  readonly value?: number;
  /** Only for a text that is longer than the model takes at once: the number of pieces in which it was read. */
  readonly pieces?: number;
  /** Only for such a text: true if its end was not read. */
  readonly isCut?: boolean;
}

export interface Evaluation {
  /** The mean cross-entropy. For a regression, the mean squared error in standard deviations. */
  readonly loss: number;
  /** The share of correct predictions. For a regression, R². */
  readonly accuracy: number;
}

export interface EpochResult {
  /** Counts from 1. */
  readonly epoch: number;
  /**
   * The mean loss of the epoch's examples, each before its step. Unlike that of `evaluate`, it includes label smoothing
   * and unused outputs.
   */
  readonly loss: number;
  readonly validation?: Evaluation;
}

export interface StepResult {
  /** Counts from 1 to `steps`, through all epochs. */
  readonly step: number;
  readonly steps: number;
  readonly loss: number;
}

export interface Progress {
  readonly loaded: number;
  readonly total: number;
}

export interface LoadOptions {
  device?: Device;
  /** The classes to use. One that the model knows keeps its output, and new ones take the first free outputs. */
  classes?: readonly string[];
  /** Receives how many bytes of the model's files have arrived. */
  onProgress?: (bytes: Progress) => void;
  signal?: AbortSignal;
}

export interface SharedOptions extends Omit<LoadOptions, 'classes'>, Pick<ClientOptions, 'token'> {}

export interface CallOptions {
  /** Receives how many examples have passed through the model. Before training, they pass its frozen layers. */
  onProgress?: (examples: Progress) => void;
  /** Ends the call after the current step, and rejects with the signal's reason. The weights keep what was learned. */
  signal?: AbortSignal;
}

export interface PredictOptions extends CallOptions {
  /** The largest number of classes for each example, by default 10. */
  top?: number;
}

export interface FitOptions extends CallOptions {
  /** By default 1. */
  epochs?: number;
  /** By default 32. */
  batchSize?: number;
  /** By default that of `fedbus artifacts build`. */
  learningRate?: number;
  /** A share of the examples to hold out, or other examples with their labels. They are evaluated after each epoch. */
  validation?: number | readonly [Examples, Labels];
  /** Each epoch takes the examples in a new order, unless this is false. */
  shuffle?: boolean;
  /** Determines the orders and the examples that are held out. Training is reproducible without a seed, too. */
  seed?: number;
  /** Training does not wait for a promise that this or `onStep` returns. */
  onEpoch?: (result: EpochResult) => void;
  onStep?: (result: StepResult) => void;
}

/** What a model takes and returns, and which engine runs it. */
export interface About {
  readonly name: string;
  readonly input: 'images' | 'vectors' | 'texts';
  /** The shape of one example inside the model: [channels, height, width], [values] or [tokens]. */
  readonly shape: readonly number[];
  readonly classes: readonly string[];
  readonly engine: string;
  readonly threads: number;
  /** Why the model has this engine and this number of threads. */
  readonly reason: string;
  /** For a shared model, the round that has made its weights. It is 0 before the first. */
  readonly round?: number;
  /**
   * For the shared model of a run with visitors, the number of their answers that it has learned from. Without class
   * sums, an answer counts in each round that has trained on it.
   */
  readonly answers?: number;
  /** For the shared model of a table, the cells of a row. */
  readonly columns?: readonly Field[];
}

/** A column of a table, as a form asks for it. */
export interface Field {
  readonly name: string;
  readonly type: 'number' | 'date' | 'category' | 'yes-no';
  readonly required: boolean;
  readonly choices: readonly string[];
  readonly unit: string;
}

/** An example that the browser keeps for a run with visitors. */
export interface KeptExample {
  readonly id: string;
  /** An image is a small copy. */
  readonly example: Blob | ArrayLike<number> | string | Row;
  /** The name of the class, or the number. */
  readonly label: string | number;
  /**
   * It has `arrived` once the gateway has accepted an update with it, and is `lost` if that can no longer happen. One
   * that the operator has `dropped` is sent again only if the visitor gives it again.
   */
  readonly state: 'waiting' | 'arrived' | 'dropped' | 'lost';
  /** True if `state` is `arrived`. */
  readonly counted: boolean;
  /** The labels that it had before, and that still count. Null stands for one whose name is not in `classes`. */
  readonly earlierLabels: readonly (string | number | null)[];
}

/** What has become of a visitor's answers. A field is null if there is nothing to say. */
export interface VisitorStatus {
  /**
   * `arrived` means that the gateway has accepted all that are not dropped, and `lost` that some will never be sent.
   * The others say what an answer is waiting for: this device (`sending`), a free task in the round (`queued`), the
   * next round, or the connection.
   */
  readonly answers: 'sending' | 'queued' | 'nextRound' | 'offline' | 'arrived' | 'lost' | null;
  /** The number of kept answers that have arrived. */
  readonly arrived: number;
  /** The number of kept answers that the operator has dropped. */
  readonly dropped: number;
  /**
   * The state of the model that will include the answers. While `waiting`, it needs `missing` more visitors. One that
   * is `withheld` exists, but pages do not get it, because it has not passed the run's test.
   */
  readonly model: 'waiting' | 'coming' | 'withheld' | 'here' | null;
  readonly missing: number;
  /** In a run with a period, the time by which the round ends if no visitor is `missing` then, as in `Date.now()`. */
  readonly dueAt: number | null;
  /** Why further answers cannot count: the run is over, or its protection allows this browser no more. */
  readonly end: 'over' | 'spent' | null;
}

/** What a page shows in a run with visitors. */
export interface VisitorState {
  /** What has become of the examples, in words for the visitor. It may be empty. */
  readonly text: string;
  /** The same for a page with its own words. */
  readonly status: VisitorStatus;
  /** The oldest first. */
  readonly examples: readonly KeptExample[];
  /** The labels that `relabel` takes, unless there are more than 2,000. For a regression, it takes any number. */
  readonly classes: readonly string[];
  /**
   * The names by which the operator can take this browser's answers out. Empty if there is no way or need. They appear
   * with the first update, and stay after `forget`.
   */
  readonly pseudonyms: readonly string[];
  /** False if the browser refuses storage, so that the examples last only until the page closes. */
  readonly isStored: boolean;
  /** The number of further visitors without whom the round cannot end. */
  readonly missing: number;
  /** The round that has made the shared model. It falls if the operator goes back. */
  readonly model: number;
  /** False if further examples cannot count: the run is over, or its protection allows this browser no more. */
  readonly open: boolean;
}

/** What the visitor is asked to agree to. */
export interface Offer {
  readonly gateway: string;
  /** The names of the open runs. */
  readonly runs: readonly string[];
  /** A sentence about what the page downloads. */
  readonly downloads: string;
  /** Everything that the page sends. */
  readonly sends: readonly string[];
  /** What is not protected: what other visitors can read, and in a protected run what its masks do not hide. */
  readonly unprotected: readonly string[];
  /** What happens, as plain text. It may have line breaks. */
  readonly text: string;
  /** In a run with visitors, the first paragraph of `text`. It has at most 50 words. */
  readonly summary?: string;
  /** In a run with visitors, what `text` is made from. */
  readonly facts?: ConsentFacts;
}

/** What a visitor's consent depends on. */
export interface ConsentFacts {
  readonly examples: 'texts' | 'photos' | 'entries';
  /** The gateway's host and port. */
  readonly server: string;
  /** True if the page sends the sum of its examples' features for each class, instead of a change of the weights. */
  readonly hasClassSums: boolean;
  /** Null unless the run is protected. */
  readonly masks: {
    /** The parties, apart from the server's operator, without whose keys the masks cannot be removed. */
    readonly helpers: readonly string[];
    /** The fewest visitors whose sum may be unmasked. */
    readonly visitors: number;
    /** The most rounds in which one browser takes part. */
    readonly rounds: number;
    /** The ε of differential privacy, or null if the run adds no noise. */
    readonly epsilon: number | null;
  } | null;
}

/** A text with placeholders such as `{count}`, or one for each plural form of the language. */
export type Phrase = string | (Readonly<Partial<Record<Intl.LDMLPluralRule, string>>> & { readonly other: string });

/** The words of `<fedbus-client>` by their keys, which words.json lists. They are never read as HTML. */
export interface Words {
  /** What visitors read for the names of classes, columns and categories. */
  readonly names?: Readonly<Record<string, string>>;
  readonly [key: string]: Phrase | Readonly<Record<string, string>> | undefined;
}

export interface ClientOptions {
  /** From `fedbus token create --role train --run NAME`. Only a gateway without tokens needs none. */
  token?: string;
  /**
   * Asked before the page trains or sends anything about the device. It is asked again only if the answer was no, or if
   * what the page sends has changed.
   */
  consent: (offer: Offer) => boolean | Promise<boolean>;
  /**
   * The client's name at the gateway, by default a random one. No two visitors may have the same. A run with visitors
   * ignores it.
   */
  name?: string;
  device?: Device;
  /** Keep a phone from locking its screen, which would stop the training. By default false. */
  keepScreenOn?: boolean;
}

/** `finished` means that the token's run is over. */
export type Phase =
  'idle' | 'asking' | 'declined' | 'connecting' | 'waiting' | 'training' | 'paused' | 'finished' | 'failed';

/** The state of a client. `Problem` is always FedbusError, which this module cannot import. */
export interface StateWith<Problem> {
  readonly phase: Phase;
  /** The run and round of the latest task. */
  readonly run: string | null;
  readonly round: number | null;
  /** The completed part of that task, from 0 to 1, and the loss of its latest step. */
  readonly share: number;
  readonly loss: number | null;
  /** True if that task trains on the visitor's own examples. */
  readonly own: boolean;
  /** The number of updates that the gateway has accepted from this client. */
  readonly updates: number;
  readonly engine: string;
  /** Null unless the run has visitors. */
  readonly visitor: VisitorState | null;
  /** Why the client has failed. In other phases, a problem in spite of which it continues. */
  readonly error: Problem | null;
}
