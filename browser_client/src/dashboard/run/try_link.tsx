/** The link from a run's page to the page on which a person tries its model. */
import type { JSX } from 'preact';
import { useRunName } from '../context';
import type { OpenRun } from '../model';
import { Link } from '../parts/elements';
import { useManifest, useTableOrigin } from '../run_objects';

/** Show nothing unless pages/own.tsx can make examples for the model, as it cannot for arrays without columns. */
export function TryLink({ run }: { run: OpenRun }): JSX.Element | null {
  const name = useRunName();
  const model = useManifest(run).value?.model ?? {};
  const { value: origin } = useTableOrigin('values' in model ? name : null);
  let example = '';
  if (run.playback.view.has.images) example = 'a photo';
  else if ('vocabulary' in model) example = 'a text';
  else if (origin?.schema) example = 'a row';
  if (example === '') return null;
  return (
    <Link class="button quiet" to={{ view: 'own', first: name }}>
      Try {example}
    </Link>
  );
}
