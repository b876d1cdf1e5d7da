/** Name the model of round 0 by what it was made from. */
import { useManifest } from '../context';
import { roundName } from '../format';
import type { OpenRun } from '../model';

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
