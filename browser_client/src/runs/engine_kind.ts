/**
 * Derive the kind of a client from the name of its training engine, such as `onnxruntime-training/1.19.2 native,
 * 1 thread`. The name begins with a library. Mirrors agents/core/schemas/engine_kinds.py.
 */

export type EngineKind = 'browser' | 'native' | 'other';

const KINDS: readonly EngineKind[] = ['browser', 'native', 'other'];
const LIBRARIES: ReadonlyMap<string, EngineKind> = new Map([
  ['onnxruntime-web', 'browser'],
  ['onnxruntime-training', 'native'],
]);

/** Return the kind that the name contains as a word, otherwise that of its library. Unknown libraries are `other`. */
export function kindOf(engine: string): EngineKind {
  const words = engine.split(/[\s/,]+/);
  return KINDS.find((kind) => words.includes(kind)) ?? LIBRARIES.get(words[0]!) ?? 'other';
}
