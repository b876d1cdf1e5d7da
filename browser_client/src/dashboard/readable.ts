/** Shows texts that are known only as token ids. The run's tokenizer has their words. */
import { useMemo } from 'preact/hooks';
import type { Ref } from '../schemas/generated/protocol';
import type { Exhibit } from '../training/kind';
import { useLoaded, useModel } from './context';
import { parseTokenizer } from './tokenizer';

/**
 * Largest tokenizer that is downloaded to show texts, in bytes. That of BERT has 0.5 MB. Those for many languages have up
 * to 17 MB, which is much for a phone.
 */
const MAX_BYTES = 3_000_000;

/** An exhibit without token ids. */
export type ReadableExhibit = Exclude<Exhibit, { readonly tokens: unknown }>;

/**
 * Return the examples of a run with texts in place of token ids. Without the words, a text is described by its length.
 * `tokenizer` refers to the file `tokenizer.json` of the model, if it has one.
 */
export function useReadable(run: string, tokenizer: Ref | null, exhibit: Exhibit): ReadableExhibit {
  const model = useModel();
  const isUseful = 'tokens' in exhibit && tokenizer !== null && tokenizer.size <= MAX_BYTES;
  const { value: toText } = useLoaded(isUseful ? tokenizer.sha256 : null, async () => {
    const bytes = await model.run(run).object(tokenizer!);
    return bytes && { of: parseTokenizer(new TextDecoder().decode(bytes)) };
  });
  return useMemo(() => {
    if (!('tokens' in exhibit)) return exhibit;
    const describe = (ids: readonly number[]): string => `a text of ${ids.length.toLocaleString('en')} tokens`;
    return { type: 'texts', texts: exhibit.tokens.map(toText?.of ?? describe) };
  }, [exhibit, toText]);
}
