/** Checks the options that a page gives, so that a mistake does not silently train with a default. */
import type { CallOptions, FitOptions, LoadOptions, PredictOptions } from '../api';
import { InputError } from './problems';

/** For each option, what people type instead: the names of Keras, TensorFlow.js, PyTorch and transformers.js. */
type Names<Options> = Readonly<Record<keyof Options, RegExp>>;

const OF_CALLS: Names<CallOptions> = { onProgress: /progress/, signal: /signal|abort/ };
/**
 * The options of each method of `Model`. Patterns are tried in order on a wrong name's letters, in lower case. So
 * `onEpoch` and `onStep` must come before `epochs` and `batchSize`, which would match too.
 */
const OPTIONS: Readonly<Record<string, Readonly<Record<string, RegExp>>>> = {
  load: { ...OF_CALLS, device: /device|backend|engine/, classes: /class|labels/ } satisfies Names<LoadOptions>,
  predict: { ...OF_CALLS, top: /^top|^k$/ } satisfies Names<PredictOptions>,
  evaluate: OF_CALLS,
  fit: {
    ...OF_CALLS,
    onEpoch: /^onepoch|callback/,
    onStep: /^on(step|batch)/,
    validation: /^val/,
    epochs: /epoch/,
    batchSize: /batch/,
    learningRate: /^lr$|rate/,
    shuffle: /shuffle/,
    seed: /seed|random/,
  } satisfies Names<FitOptions>,
};

/** Throw InputError unless a method has options with these names. `names` is false if the page gave no object. */
export function checkOptionNames(method: string, names: readonly string[] | false): void {
  const patterns = OPTIONS[method] ?? {};
  const listHint = `Its options are ${Object.keys(patterns).sort().join(', ')}.`;
  if (names === false) throw new InputError('options', `the options of \`${method}\` must be an object`, listHint);
  const unknown = names.find((name) => !Object.hasOwn(patterns, name));
  if (unknown === undefined) return;
  const plain = unknown.toLowerCase().replace(/[^a-z]/g, '');
  const meant = Object.keys(patterns).find((name) => patterns[name]!.test(plain));
  const message = `\`${method}\` has no option \`${unknown.slice(0, 100)}\``;
  if (meant) throw new InputError('options', message, `Write \`${meant}\`.`);
  // These settings are built into the model's training graph, so no option can change them.
  const isSetByBuild = /^(optimizer|loss|weightdecay|momentum)$/.test(plain);
  throw new InputError('options', message, isSetByBuild ? '`fedbus artifacts build` sets it.' : listHint);
}

/** Return an option that must be an integer. Throws InputError. */
export function integerOption(name: string, value: number, lowest: number, highest: number): number {
  if (Number.isInteger(value) && value >= lowest && value <= highest) return value;
  const hint = typeof value === 'string' ? 'Convert the text with `Number`.' : undefined;
  throw new InputError('options', `\`${name}\` must be an integer from ${lowest} to ${highest}`, hint);
}
