/** Says how far owners of photos have come. Most have only a browser, so no text names a command. */
import type { Owner, Stage } from '../../runs/owners';
import { problemOf } from '../../runs/real_users';
import { newestRound } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { REFUSED_VERSIONS } from '../../schemas/generated/events';
import type { SiteState } from '../../schemas/generated/gateway';
import { asSentence, dayAndTime, quantity } from '../format';
import { sideBySideText } from '../run/side_by_side';

/** The chip of each stage. Its `kind` chooses the colour. */
export const STAGES: Readonly<Record<Stage, { readonly label: string; readonly kind: string }>> = {
  unseen: { label: 'has not opened the link', kind: 'absent' },
  joined: { label: 'has joined', kind: 'open' },
  sent: { label: 'has sent', kind: 'completed' },
  few_photos: { label: 'too few photos', kind: 'awaited' },
  refused: { label: 'has refused', kind: 'absent' },
  withdrawn: { label: 'withdrawn', kind: 'absent' },
  revoked: { label: 'revoked', kind: 'absent' },
  hindered: { label: 'cannot take part', kind: 'failed' },
};

/** Count the owners: "2 of 5 have sent, 1 here now". */
export function tallyOf(owners: readonly Owner[]): string {
  const sent = owners.filter(({ stage }) => stage === 'sent').length;
  const here = owners.filter(({ isHere }) => isHere).length;
  const tally = `${sent} of ${owners.length} ${sent === 1 ? 'has' : 'have'} sent`;
  return here === 0 ? tally : `${tally}, ${here} here now`;
}

/** Return what follows an owner's chip. `state` is what the gateway knows about the site. */
export function detailsOf(owner: Owner, view: RunView, state: SiteState | undefined): string {
  const { site, stage, sent } = owner;
  const isOpen = view.finished_at === null;
  const onSums = sent && isOpen ? ' New models leave out what it has sent.' : '';
  const holdsBack = isOpen && site.joined?.problem === 'held_back';
  switch (stage) {
    case 'unseen':
    case 'refused':
      return '';
    case 'joined':
      return isOpen ? 'Has not sent yet.' : 'Has sent nothing.';
    case 'sent':
      return sendingText(owner, newestRound(view)) + (holdsBack ? ' · holds back its changes' : '');
    case 'few_photos':
      return `Only gets the models${isOpen ? ', until it has more photos' : ''}.${onSums}`;
    case 'withdrawn':
      return onSums.trim();
    case 'revoked':
      return `Its link ${state?.expired ? 'has expired' : 'no longer works'}.${onSums}`;
    case 'hindered':
      return asSentence(state?.version ? REFUSED_VERSIONS[state.version] : problemOf(site.joined));
  }
}

/** Sums stand until their owner replaces them, so the text names the `newest` model instead of their round. */
function sendingText({ sent, isInModel }: Owner, newest: number): string {
  const { at, round, photos } = sent!;
  const inNewest = `${isInModel ? 'in' : 'not in'} model ${newest}`;
  const parts = [dayAndTime(at), round > newest ? `for model ${round}` : inNewest];
  if (photos > 0) parts.push(quantity(photos, 'photos'));
  return parts.join(' · ');
}

/** Describe the newest model that an owner has scored. It may have left before later ones. */
export function scoresOf({ site }: Owner): string {
  const scored = [...site.evaluations.values()].filter(({ side_by_side }) => side_by_side !== null).at(-1);
  return scored ? `Last scored model ${scored.round}, ${sideBySideText(scored.side_by_side!)}` : '';
}
