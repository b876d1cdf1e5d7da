/** Shows the teacher what the pupils' phones are doing while the class trains a model. */
import type { JSX } from 'preact';
import type { Lesson } from './screen';

/** The word on the screen for each state. In the state `photos`, a phone is still taking them. */
const STATE_NAMES = { photos: 'not ready', ready: 'ready', learning: 'learning', sent: 'sent', away: 'asleep' };

/** A dot for each phone, and how many phones are in each state. */
export function Dots({ view }: Pick<Lesson, 'view'>): JSX.Element {
  // A phone whose connection is blocked counts as not ready, like one that still takes photos.
  const phones = view.phones.map(({ animal, state }) => ({ animal, state: state === 'blocked' ? 'photos' : state }));
  return (
    <div class="dots">
      <ul aria-label="Phones">
        {phones.map(({ animal, state }) => (
          <li key={animal} data-state={state} title={animal} aria-label={`${animal}: ${STATE_NAMES[state]}`} />
        ))}
      </ul>
      <p>
        {Object.entries(STATE_NAMES).map(([state, name]) => (
          <span key={state} data-state={state}>
            {phones.filter((phone) => phone.state === state).length} {name}
          </span>
        ))}
      </p>
    </div>
  );
}
