/** Turns the errors in a `Model`'s worker into problems: a code, a message and a hint, which become a FedbusError. */
import { CheckError } from '../../schemas/checks';
import { messageOf } from '../../training/engine';
import type { Problem } from './messages';

const FOLDER = 'Give the folder that `fedbus artifacts build` wrote, or a ZIP file of it.';
export const WEIGHTS_HINT =
  'Give a file of `save`, or the `parameters.f32` of `fedbus model export`, for the same model.';
/** The default hint for each code. */
const HINTS: Readonly<Record<string, string>> = {
  diverged: 'Choose a smaller `learningRate`, and scale vectors to values near 0.',
  engine_unavailable: "Try `device: 'auto'` or another browser.",
  examples: '`model.about` says what the model takes.',
  labels: 'Give one class name or index for each example. The option `classes` names your own.',
  model_invalid: FOLDER,
  model_too_large: 'Use a smaller `batchSize`, fewer examples, or a smaller model.',
  object_corrupt: "Copy the model's whole folder to the server again.",
  object_missing: FOLDER,
  object_unreachable: 'Check the connection. Another site must send `Access-Control-Allow-Origin`.',
  training: 'Load the model again, and report this if it happens again.',
  weights: WEIGHTS_HINT,
};

/**
 * A mistake in what the page has passed in. After most errors, the worker repeats a call with another engine. It does
 * not after a CheckError, which stands for invalid data, so this class extends that one.
 */
export class InputError extends CheckError {
  /** Without a `hint`, the page gets that of the code. */
  constructor(
    readonly code: string,
    message: string,
    readonly hint?: string,
  ) {
    super(message);
  }
}

/**
 * Return a handler for `catch` that throws the error again, with a hint that suits the caller. It replaces only the
 * default hints of `object_missing` and `labels`, which assume a model from a folder, with the page's own classes.
 */
export const hinting =
  (hint: string) =>
  (error: unknown): never => {
    const takesHint = error instanceof InputError && /^(object_missing|labels)$/.test(error.code);
    throw takesHint ? new InputError(error.code, error.message, error.hint ?? hint) : error;
  };

/** Return what the page is told about any error. */
export function problemOf(error: unknown): Problem {
  const { code: statedCode, hint } = Object(error) as Partial<InputError>;
  // Firefox fires the event for a violated Content-Security-Policy only after the error that the violation causes, so
  // that error has to be recognised by its message.
  if (messageOf(error).includes('blocked by CSP')) {
    return { code: 'content_policy', message: "the page's Content-Security-Policy blocks wasm-eval", hint: undefined };
  }
  const code = typeof statedCode === 'string' ? statedCode : codeByType(error);
  return { code, message: messageOf(error), hint: hint ?? HINTS[code] };
}

/**
 * Choose a code for an error that has none. The page's mistakes all have one, so a failed check is the model's fault.
 */
function codeByType(error: unknown): string {
  if (error instanceof CheckError) return 'model_invalid';
  // The browser throws RangeError if it cannot allocate an array.
  if (error instanceof RangeError) return 'model_too_large';
  return 'training';
}
