/**
 * Names the model that a run starts from by what it was made of, so that a page can say what training has improved on.
 *
 * The last layer of a classifier, its head, can start from the embeddings of the class names, from labelled examples
 * that the run's owner gives, or from both. Any other model is named `roundName(0)`, which is "the base model".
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
  // `started.head` is set if the run solves the head from sums of embeddings by class. For a text classifier, whose
  // manifest has a `vocabulary`, these sums include the class names unless `head_from_names` says otherwise.
  const hasSumsOfTexts = started.head !== null && manifest !== null && 'vocabulary' in manifest.model;
  const hasNames = Boolean(manifest?.base?.head_from_names ?? hasSumsOfTexts);
  // `trusted` is the number of the owner's examples in the head.
  if (started.head?.trusted) return hasNames ? 'class names and your examples' : 'your examples alone';
  return hasNames ? 'class names alone' : roundName(0);
}
