/** Finds out which fields the view of teaching.ts needs for a model, if possible before the model is downloaded. */
import type { About, Model } from '../client';

/** What a model takes, and the classes that it can be taught. A model that estimates a quantity has none. */
export type Outline = Pick<About, 'input' | 'classes'>;

/** Read the outline from the model's manifest. Return null if only `Model.load` can tell, as for a ZIP file. */
export async function fetchOutline(address: string, signal: AbortSignal): Promise<Outline | null> {
  try {
    const url = new URL(address, document.baseURI);
    if (/\.zip$/i.test(url.pathname)) return null;
    url.pathname = url.pathname.replace(/(\/manifest\.json|\/*)$/, '/manifest.json');
    const response = await fetch(url, { signal });
    const { model, base } = await response.json();
    const input = inputOf(model);
    if (model.quantity) return { input, classes: [] };
    return { input, classes: base?.used_classes ?? model.classes };
  } catch {
    // `Model.load` says what is wrong.
    return null;
  }
}

function inputOf(spec: object): About['input'] {
  if ('values' in spec) return 'vectors';
  if ('tokens' in spec) return 'texts';
  return 'images';
}

/** Return the outline of a model that has loaded. */
export async function outlineOf(model: Model): Promise<Outline> {
  const { input, classes, shape } = model.about;
  if (input !== 'vectors') return { input, classes };
  // The classes of a model that estimates a quantity are its levels, and only a prediction shows that.
  const [predictions] = await model.predict([new Float32Array(shape[0]!)]);
  const estimatesQuantity = predictions?.[0]?.value !== undefined;
  return { input, classes: estimatesQuantity ? [] : classes };
}
