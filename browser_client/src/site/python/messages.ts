/** The messages between the page and Python's worker. The worker answers calls in their order. */
import type { PythonAnswer, Raised } from './python.ts';

/** The first message to the worker. */
export interface Start {
  /** The URL of the folder with Python's files. */
  readonly folder: string;
  /** The URL of the modules of fedbus. */
  readonly modules: string;
}

/** Each further message to the worker. */
export interface Call {
  readonly method: string;
  readonly json: string;
  readonly buffers: readonly ArrayBuffer[];
}

/** Why Python is gone. */
export type Failure = 'download' | 'start' | 'crash';

interface Failed {
  readonly failure: Failure;
  readonly detail: string;
}

export type Reply = { readonly answer: PythonAnswer } | { readonly raised: Raised } | Failed;

export type FromWorker = Reply | { readonly fetchedBytes: number } | { readonly isReady: true };
