/** Shows whether the gateway has accepted an operator's command to a run, such as undoing a round. */
import type { JSX } from 'preact';
import { ExternalText } from '../parts/elements';
import type { Commands } from './command';

/** The gateway's response to the last command. `answer` is null while there is none to show. */
export function CommandResponse({ commands: { answer } }: { commands: Commands }): JSX.Element {
  return (
    <div role="status">
      {answer !== null && (
        <p class="banner" data-kind={answer.isError ? 'problem' : 'done'}>
          <ExternalText>{answer.text}</ExternalText>
        </p>
      )}
    </div>
  );
}
