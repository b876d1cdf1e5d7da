/** Copies the examples that a page gives to `Model` or `Client` into a form that can be posted to a worker. */
import type { Example, Examples, Labels, Row } from './api';
import { FedbusError } from './errors';
import type { Labelled, SentExample } from './worker/messages';

/** Return an array with the items of a list. Throws FedbusError if the value is not a list. */
function listOf<T>(values: Iterable<T> | ArrayLike<T>, what: 'examples' | 'labels'): T[] {
  const isObject = typeof values === 'object' && values !== null;
  if (isObject && (Symbol.iterator in values || 'length' in values)) return Array.from(values);
  throw new FedbusError(what, `the ${what} are not a list`, 'Put a single one into an array, too.');
}

/** Copy a vector or a table's row, or take a bitmap of an element. Throws FedbusError if the element has no image. */
async function copyOf(example: Example, index: number): Promise<SentExample> {
  // A copy also replaces the proxies of Vue and others, which a worker cannot receive.
  if (Array.isArray(example) || ArrayBuffer.isView(example)) return (example as number[]).slice();
  if (Object.prototype.toString.call(example) === '[object Object]') return { ...(example as Row) };
  // Elements and offscreen canvases are event targets, and need a snapshot. Anything else, such as a text or a file,
  // is posted as it is, and the worker validates it.
  if (!(example instanceof EventTarget)) return example as SentExample;
  try {
    if (example instanceof HTMLImageElement && !example.complete) await example.decode();
    return await createImageBitmap(example);
  } catch {
    const hint = 'Wait until it has loaded. An SVG file needs `width` and `height`.';
    throw new FedbusError('examples', `example ${index} shows no image`, hint);
  }
}

/** Return examples in a form that the worker can receive. Vectors and elements are copied as they are now. */
export async function sendable(examples: Examples): Promise<SentExample[]> {
  return Promise.all(listOf(examples, 'examples').map(copyOf));
}

/** Return examples with their labels in a form that the worker can receive. */
export async function labelled(examples: Examples, labels: Labels): Promise<Labelled> {
  return { labels: listOf(labels, 'labels'), examples: await sendable(examples) };
}
