/** Checks the options that a page gives, so that a mistake does not silently train with a default. */
import type { Manifest } from '../../schemas/generated/manifest';
import type { CallOptions, FitOptions, LoadOptions, PredictOptions } from '../api';
import { continuesTexts, quantityOf } from './examples';
import { InputError } from './problems';

const MAX_CLASS_NAME = 200;

/** For each option, what people type instead: the names of Keras, TensorFlow.js, PyTorch and transformers.js. */
type Names<Options> = Readonly<Record<keyof Options, RegExp>>;

const OF_CALLS: Names<CallOptions> = { onProgress: /progress/, signal: /signal|abort/ };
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
  const known = OPTIONS[method] ?? {};
  const all = `Its options are ${Object.keys(known).sort().join(', ')}.`;
  if (names === false) throw new InputError('options', `the options of \`${method}\` must be an object`, all);
  const unknown = names.find((name) => !Object.hasOwn(known, name));
  if (unknown === undefined) return;
  const plain = unknown.toLowerCase().replace(/[^a-z]/g, '');
  const meant = Object.keys(known).find((name) => known[name]!.test(plain));
  const ofBuild = /^(optimizer|loss|weightdecay|momentum)$/.test(plain) && '`fedbus artifacts build` sets it.';
  const message = `\`${method}\` has no option \`${unknown.slice(0, 100)}\``;
  throw new InputError('options', message, meant ? `Write \`${meant}\`.` : ofBuild || all);
}

/** Return an option that must be an integer. Throws InputError. */
export function integerOption(name: string, value: number, lowest: number, highest: number): number {
  if (Number.isInteger(value) && value >= lowest && value <= highest) return value;
  const hint = typeof value === 'string' ? 'Convert the text with `Number`.' : undefined;
  throw new InputError('options', `\`${name}\` must be an integer from ${lowest} to ${highest}`, hint);
}

/** The classes that a page uses, and the model's output for each of them. */
export interface Classes {
  readonly names: readonly string[];
  readonly outputs: readonly number[];
}

/**
 * Return the classes that the page has named, or else the model's own. A class that the model knows keeps its output,
 * and the others take the first free ones. Throws InputError.
 */
export function classesOf(manifest: Manifest, given: readonly string[] | null | undefined): Classes {
  const { model, base } = manifest;
  const named = given ?? base?.used_classes ?? null;
  if (named === null) return { names: model.classes, outputs: [...model.classes.keys()] };
  if (quantityOf(manifest) !== null || continuesTexts(manifest)) {
    throw new InputError('options', '`classes` is only for classifiers', 'Leave it out.');
  }
  const isName = (name: unknown): boolean =>
    typeof name === 'string' && name.trim() !== '' && name.length <= MAX_CLASS_NAME;
  if (!Array.isArray(named) || !named.every(isName) || new Set(named).size < Math.max(2, named.length)) {
    const message = `\`classes\` must be two or more different names of 1 to ${MAX_CLASS_NAME} characters`;
    throw new InputError('options', message, "Give an array such as ['cat', 'dog'].");
  }
  const names = named as readonly string[];
  if (names.length > model.classes.length) {
    const hint = 'Build a model with more outputs.';
    throw new InputError('options', `there are ${names.length} classes for ${model.classes.length} outputs`, hint);
  }
  const free = [...model.classes.keys()].filter((at) => !names.includes(model.classes[at]!));
  const outputs = names.map((name) => (model.classes.includes(name) ? model.classes.indexOf(name) : free.shift()!));
  return { names, outputs };
}
