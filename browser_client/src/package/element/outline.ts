/**
 * Finds out a model's type of input and its classes, if possible before the model is downloaded. teaching.ts needs them
 * to draw the fields in which a visitor gives examples.
 */
import { receive } from '../../objects/stalls';
import type { About, Model } from '../client';

/** What a model takes, and the classes that it can be taught. A regression has none. */
export type Outline = Pick<About, 'input' | 'classes'>;

/** Read the outline from the model's manifest. Return null if only `Model.load` can tell, as for a ZIP file. */
export async function fetchOutline(address: string, signal: AbortSignal): Promise<Outline | null> {
  try {
    const url = new URL(address, document.baseURI);
    if (/\.zip$/i.test(url.pathname)) return null;
    // The address names either the model's folder or the manifest in it.
    url.pathname = url.pathname.replace(/(\/manifest\.json|\/*)$/, '/manifest.json');
    const response = await receive((stalled) => fetch(url, { signal: AbortSignal.any([signal, stalled]) }));
    const { model, base } = await response.json();
    const input = inputOf(model);
    if (model.quantity) return { input, classes: [] };
    // A model can have more outputs than it uses. `used_classes` then names the classes that count.
    return { input, classes: base?.used_classes ?? model.classes };
  } catch {
    // `Model.load` will meet the same failure later, and report it properly.
    return null;
  }
}

/** Tell the type of input from the field in which the manifest gives its length. */
function inputOf(spec: object): About['input'] {
  if ('values' in spec) return 'vectors';
  if ('tokens' in spec) return 'texts';
  return 'images';
}

/** Return the outline of a model that has loaded. */
export async function outlineOf(model: Model): Promise<Outline> {
  const { input, classes, shape } = model.about;
  if (input !== 'vectors') return { input, classes };
  // A regression model also lists classes, which stand for levels of its target, so `about` cannot tell it from a
  // classifier. Only its predictions have a `value`, so predict a vector of zeros.
  const [predictions] = await model.predict([new Float32Array(shape[0]!)]);
  const isRegression = predictions?.[0]?.value !== undefined;
  return { input, classes: isRegression ? [] : classes };
}
