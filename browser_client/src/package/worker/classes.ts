/** Assigns the classes that a page names in `Model.load(…, { classes })` to the outputs of the model. */
import type { Manifest } from '../../schemas/generated/manifest';
import { continuesTexts, targetScaleOf } from './model_traits';
import { InputError } from './problems';

const MAX_CLASS_NAME = 200;

/** The classes that a page uses, and the model's output for each of them. */
export interface Classes {
  readonly names: readonly string[];
  readonly outputs: readonly number[];
}

/**
 * Return the classes that the page has named, or else the model's own. A class that the model knows keeps its output,
 * and the others take the first free ones. Throws InputError.
 */
export function classesOf(manifest: Manifest, pageClasses: readonly string[] | null | undefined): Classes {
  const { model, base } = manifest;
  // An exported model records the classes that its page has used.
  const names = pageClasses ?? base?.used_classes ?? null;
  if (names === null) return { names: model.classes, outputs: [...model.classes.keys()] };
  if (targetScaleOf(manifest) !== null || continuesTexts(manifest)) {
    throw new InputError('options', '`classes` is only for classifiers', 'Leave it out.');
  }
  if (!areClassNames(names)) {
    const message = `\`classes\` must be two or more different names of 1 to ${MAX_CLASS_NAME} characters`;
    throw new InputError('options', message, "Give an array such as ['cat', 'dog'].");
  }
  if (names.length > model.classes.length) {
    const hint = 'Build a model with more outputs.';
    throw new InputError('options', `there are ${names.length} classes for ${model.classes.length} outputs`, hint);
  }
  const free = [...model.classes.keys()].filter((index) => !names.includes(model.classes[index]!));
  const outputs = names.map((name) => (model.classes.includes(name) ? model.classes.indexOf(name) : free.shift()!));
  return { names, outputs };
}

function areClassNames(names: unknown): boolean {
  const isName = (name: unknown): boolean =>
    typeof name === 'string' && name.trim() !== '' && name.length <= MAX_CLASS_NAME;
  if (!Array.isArray(names) || !names.every(isName)) return false;
  return names.length >= 2 && new Set(names).size === names.length;
}
