/** Shows whether the gateway has accepted an operator's command to a run, such as undoing a round. */
import type { JSX } from 'preact';
import { ExternalText } from '../parts/elements';
import type { Commands } from './command';

export function CommandResponse({ commands: { response } }: { commands: Commands }): JSX.Element {
  return (
    <div role="status">
      {response !== null && (
        <p class="banner" data-kind={response.isError ? 'problem' : 'done'}>
          <ExternalText>{response.text}</ExternalText>
        </p>
      )}
    </div>
  );
}
