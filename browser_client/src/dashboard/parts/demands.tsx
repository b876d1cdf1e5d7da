/** The controls for what a person demands of a run before this tab trains for it. */
import type { JSX } from 'preact';
import { askFirst } from '../../ask_first';
import { type Policy, type Terms, whyRefused, withChangedKeys } from '../../privacy/policy';
import { useModel } from '../context';
import { obstacleOf } from './offer';

/** The checkbox that demands protection, and the pinned helpers. */
export function Demands(): JSX.Element {
  const { demands } = useModel().tab!;
  const { requiresProtection, pins } = demands.policy;
  const hasPins = pins.size > 0;
  const removePins = async (): Promise<void> => {
    const details = 'This tab can then train in runs without these helpers. Only the link can pin them again.';
    if (!(await askFirst({ title: 'Remove the pins?', details, action: 'Remove them' }))) return;
    // The pins came from the parameters of the URL. Remove those, or a reload would pin the helpers again.
    history.replaceState(null, '', location.hash.split('?')[0]);
    demands.removePins();
  };
  return (
    <div class="demands">
      <label>
        <input
          type="checkbox"
          checked={requiresProtection || hasPins}
          disabled={hasPins}
          onChange={(event) => demands.requireProtection(event.currentTarget.checked)}
        />{' '}
        Only take part in runs with secure aggregation
      </label>
      {hasPins && (
        <p class="lead">
          A link has pinned helpers, which every run must have: {[...pins.keys()].join(', ')}.{' '}
          <button type="button" class="mini" onClick={() => void removePins()}>
            Remove the pins
          </button>
        </p>
      )}
    </div>
  );
}

/** Show why the tab does not train on these terms. `isOwn` is true if it would train on the person's own examples. */
export function Obstacle({ terms, isOwn }: { terms: Terms | null; isOwn: boolean }): JSX.Element | null {
  const { policy } = useModel().tab!.demands;
  const reason = obstacleOf(terms, policy, isOwn);
  if (reason === null) return null;
  // If the demands are met, the only obstacle is that the terms are too weak for a person's own examples.
  const meetsDemands = whyRefused(terms, policy) === null;
  return (
    <div class="banner" data-kind="problem" ref={unfoldCard}>
      <p role="alert">
        The tab does not {meetsDemands ? 'use your examples' : 'train'} here, because {reason}.
      </p>
      {keysToConfirm(terms, policy).map(({ name, key }) => (
        <KeyQuestion key={name} name={name} newKey={key} />
      ))}
    </div>
  );
}

/** Open the card around an element. Phones fold the card, which would hide the obstacle. */
const unfoldCard = (element: Element | null): void => element?.closest('details')?.setAttribute('open', '');

/** Return the helpers whose keys have changed, unless the tab would refuse the run even if it trusted them. */
function keysToConfirm(terms: Terms | null, policy: Policy): ReturnType<typeof withChangedKeys> {
  if (terms === null) return [];
  const trustingAnyKey = { ...policy, known: new Map() };
  if (whyRefused(terms, trustingAnyKey) !== null) return [];
  return withChangedKeys(terms, policy.known);
}

/** Ask whether to trust the new key of a helper. */
function KeyQuestion({ name, newKey }: { name: string; newKey: string }): JSX.Element {
  const { demands } = useModel().tab!;
  const oldKey = demands.policy.known.get(name);
  return (
    <div>
      <p>
        The key of {name} was <code>{oldKey}</code> and is now <code>{newKey}</code>. Somebody else may be using this
        name. Have the people who run {name} confirmed the new key to you?
      </p>
      <button type="button" class="quiet" onClick={() => demands.trust(name, newKey)}>
        Yes, trust the new key of {name}
      </button>
    </div>
  );
}
