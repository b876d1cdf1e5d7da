/** Name the model of round 0 by what it was made from. */
import { useManifest } from '../context';
import { roundName } from '../format';
import type { OpenRun } from '../model';

export function useBaseName(run: OpenRun): string {
  const { value: manifest } = useManifest(run);
  const started = run.playback.latestData('fedbus.run.started');
  if (started === undefined || started.forked_from !== null) return roundName(0);
  const hasNames = manifest?.base?.head_from_names === true;
  if (started.head?.trusted) return hasNames ? 'class names and your examples' : 'your examples alone';
  return hasNames ? 'class names alone' : roundName(0);
}
