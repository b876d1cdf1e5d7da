/**
 * Names the base model by what it was made of, so that a page can say what training has improved on. A head can start
 * from the embeddings of the class names, from trusted examples, or from both.
 */
import type { OpenRun } from '../model';
import { useManifest } from '../run_objects';
import { roundName } from '../run_texts';

/** Return a name for the middle of a sentence, such as "the base model" or "class names alone". */
export function useBaseName(run: OpenRun): string {
  const { value: manifest } = useManifest(run);
  const started = run.playback.latestData('fedbus.run.started');
  // A fork starts from a model of another run, which is no longer made of names and examples alone.
  if (started === undefined || started.forked_from !== null) return roundName(0);
  // `started.head` is set in a run with class sums. For a text classifier, these sums include the class names unless
  // `head_from_names` says otherwise.
  const hasSumsOfTexts = started.head !== null && manifest !== null && 'vocabulary' in manifest.model;
  const hasNames = Boolean(manifest?.base?.head_from_names ?? hasSumsOfTexts);
  if (started.head?.trusted) return hasNames ? 'class names and your examples' : 'your examples alone';
  return hasNames ? 'class names alone' : roundName(0);
}
