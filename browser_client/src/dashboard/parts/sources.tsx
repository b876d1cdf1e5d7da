/** The paragraph that says which model a run trains, on whose data, and what it predicts. */
import type { JSX } from 'preact';
import { displayName } from '../../runs/details';
import type { Manifest } from '../../schemas/generated/manifest';
import { counted, shortList } from '../format';
import type { OpenRun } from '../model';
import { useManifest } from '../run_objects';
import { modelText } from '../run_texts';
import { wordingOf } from '../wording';

export function Sources({ run }: { run: OpenRun }): JSX.Element | null {
  const { value: manifest } = useManifest(run);
  if (manifest === null) return null;
  const { has, users } = run.playback.view;
  return (
    <p id="sources">
      Model: {modelText(manifest.name)}. It learns from the data of {wordingOf(has).learnsFrom(users)}.{' '}
      {predictionText(manifest)}
    </p>
  );
}

function predictionText({ model }: Manifest): string {
  const count = counted(model.classes.length);
  const classes = shortList(model.classes.map(displayName));
  if ('vocabulary' in model) return `It sorts texts into ${count} classes: ${classes}.`;
  if ('tokens' in model) return `It predicts the next token of a text, out of ${count} tokens.`;
  return `Its classes are: ${classes}.`;
}
