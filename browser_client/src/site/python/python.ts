/** Python in the tab, as its callers see it. `start.ts` runs it in a worker. */

/** What a call of Python returns. */
export interface PythonAnswer {
  readonly json: string;
  readonly buffers: readonly ArrayBuffer[];
}

/** A running Python that serves `fedbus.sites.tab.calls.call`. */
export interface Python {
  /** Resolves when Python can answer. Rejects with `PythonStopped` if it cannot start. Calls need not wait for it. */
  readonly ready: Promise<void>;
  /** Resolves if Python crashes or cannot start, but not after `close`. Its state is then lost: start another. */
  readonly stopped: Promise<PythonStopped>;
  /**
   * Call a method. Calls run one after the other, in the order in which they were made.
   *
   * An `ArrayBuffer` is transferred, so the caller loses it. A view, such as a `Float32Array`, is copied.
   * Rejects with `PythonError` if the method raises, and with `PythonStopped` if Python is gone.
   */
  call(method: string, json: string, buffers?: readonly (ArrayBuffer | ArrayBufferView)[]): Promise<PythonAnswer>;
  /** End Python and free its memory. Open calls reject with `PythonStopped`. */
  close(): void;
}

/** How to start Python. */
export interface PythonOptions {
  /** The URL of the gateway, which serves the modules of fedbus. The default is the page's folder. */
  readonly gateway?: string;
  /** Called while Python's files arrive, with the part that is there, from 0 to 1. */
  readonly onDownload?: (fraction: number) => void;
}

/** An exception that a method raised. Python goes on serving calls. */
export class PythonError extends Error {
  override readonly name = 'PythonError';
  /** The name of the exception's class. */
  readonly kind: string;
  /** What to do next. It is empty if the exception has no hint. */
  readonly hint: string;
  readonly traceback: string;

  constructor(raised: Raised) {
    super(raised.message);
    this.kind = raised.kind;
    this.hint = raised.hint;
    this.traceback = raised.traceback;
  }
}

/** The description of an exception. */
export interface Raised {
  readonly kind: string;
  readonly message: string;
  readonly hint: string;
  readonly traceback: string;
}

/** Python could not start, has crashed, or was closed. The message says what to do next. */
export class PythonStopped extends Error {
  override readonly name = 'PythonStopped';
}
