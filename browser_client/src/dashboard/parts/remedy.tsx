/** Shows the error behind an obstacle, and what mends it. The caller names the problem. */
import type { JSX } from 'preact';
import type { Obstacle } from '../../schemas/generated/gateway';
import { asSentence, capital } from '../format';
import { ExternalText } from './elements';

export function Remedy({ obstacle: { reason, advice, command } }: { obstacle: Obstacle }): JSX.Element {
  return (
    <span class="remedy">
      {reason !== '' && <ExternalText>{asSentence(reason)}</ExternalText>}{' '}
      {advice !== '' && command === '' && asSentence(advice)}
      {command !== '' && (
        <>
          {capital(advice)}: <code>{command}</code>
        </>
      )}
    </span>
  );
}
