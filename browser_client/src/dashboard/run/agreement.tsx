/** The leading figures of a run with a labeller: how often its model agrees with the labels, by group of photos. */
import type { JSX } from 'preact';
import type { Agreement, Group, GroupAgreement } from '../../runs/agreement';
import { quantity } from '../format';
import { AGREEMENT, shownChange, toneOf } from '../metric';

const TITLES: Readonly<Record<Group, string>> = {
  own: 'Users’ photos',
  held_out: 'Held-out photos',
  seen: 'New photos of the same things',
  unseen: 'Things that no user had',
};

export function AgreementFigures({ title, agreement }: { title: string; agreement: Agreement }): JSX.Element {
  return (
    <div id="agreement">
      <h2>{title}</h2>
      <p class="lead">
        How often it agrees with the labels. A labeller can be mistaken too, and photos without a label do not count.
      </p>
      <div class="groups">
        {[...agreement.groups].map(([name, group]) => (
          <GroupFigure key={name} name={name} {...group} />
        ))}
      </div>
    </div>
  );
}

function GroupFigure({ name, images, base, trained }: GroupAgreement & { name: Group }): JSX.Element {
  const change = shownChange(AGREEMENT, base, trained);
  return (
    <div>
      <h3>{TITLES[name]}</h3>
      <p>
        <strong>{AGREEMENT.text(trained)}</strong>{' '}
        <b data-tone={toneOf(AGREEMENT, change)}>{change === 0 ? '±0' : AGREEMENT.change(change)} points</b>
      </p>
      <p class="soft">
        of {quantity(images, 'photos')}; base model: {AGREEMENT.text(base)}
      </p>
    </div>
  );
}
