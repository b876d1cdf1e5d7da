/**
 * Names the model that a run starts from by what it was made of, so that a page can say what training has improved on.
 *
 * The last layer of a classifier, its head, can start from the embeddings of the class names, from trusted examples
 * that the run's owner gives, or from both. `started.head` is set if the head is solved from sums of embeddings by
 * class.
 */
import { roundName } from '../format';
import type { OpenRun } from '../model';
import { useManifest } from '../run_objects';

/** Return a name for the middle of a sentence, such as "the base model" or "class names alone". */
export function useBaseName(run: OpenRun): string {
  const { value: manifest } = useManifest(run);
  const started = run.playback.latestData('fedbus.run.started');
  if (started === undefined || started.forked_from !== null) return roundName(0);
  // Class sums use the names of a text model's classes unless its artifacts forbid that.
  const hasSumsOfTexts = started.head !== null && manifest !== null && 'vocabulary' in manifest.model;
  const hasNames = Boolean(manifest?.base?.head_from_names ?? hasSumsOfTexts);
  if (started.head?.trusted) return hasNames ? 'class names and your examples' : 'your examples alone';
  return hasNames ? 'class names alone' : roundName(0);
}
