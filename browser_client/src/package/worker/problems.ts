/** Turns the errors in a `Model`'s worker into problems: a code, a message and a hint, which become a FedbusError. */
import { CheckError } from '../../schemas/checks';
import { messageOf } from '../../training/engine';
import type { Problem } from './messages';

const FOLDER = 'Give the folder that `fedbus artifacts build` wrote, or a ZIP file of it.';
export const WEIGHTS_HINT =
  'Give a file of `save`, or the `parameters.f32` of `fedbus model export`, for the same model.';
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

/** The page gets this as a FedbusError. It is a CheckError, so no other engine is tried. */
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

/** Return a handler that throws its error again. An InputError with the code `object_missing` or `labels` gets this hint. */
export const hinting =
  (hint: string) =>
  (error: unknown): never => {
    const isGeneral = error instanceof InputError && /^(object_missing|labels)$/.test(error.code);
    throw isGeneral ? new InputError(error.code, error.message, error.hint ?? hint) : error;
  };

/** Return what the page is told about any error. */
export function problemOf(error: unknown): Problem {
  const { code: statedCode, hint } = Object(error) as Partial<InputError>;
  // Firefox reports the violation of a policy only after the error that it causes.
  if (messageOf(error).includes('blocked by CSP')) {
    return { code: 'content_policy', message: "the page's Content-Security-Policy blocks wasm-eval", hint: undefined };
  }
  const code = typeof statedCode === 'string' ? statedCode : codeByType(error);
  return { code, message: messageOf(error), hint: hint ?? HINTS[code] };
}

function codeByType(error: unknown): string {
  if (error instanceof CheckError) return 'model_invalid';
  // The browser throws RangeError if it cannot allocate an array.
  if (error instanceof RangeError) return 'model_too_large';
  return 'training';
}
