/** The card that leads the page of a run with unlabelled photos: how far each owner has come, and their links. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import { GatewayError } from '../../gateway/api';
import { type Owner, ownersOf, type Stage } from '../../runs/owners';
import { record } from '../../schemas/checks';
import { useModel } from '../context';
import { asSentence, shortList } from '../format';
import { OwnerLinks } from '../gateway_state';
import type { OpenRun } from '../model';
import { Card, Chip, ExternalText, Problem } from '../parts/elements';
import { useConnections } from '../parts/site_connections';
import { useFirstRows } from '../parts/tables';
import { useCommands } from '../run/command';
import { AddressCaution, LinkButtons, LINKS_ADVICE } from './links';
import { detailsOf, scoresOf, STAGES, tallyOf } from './texts';

/** Number of owners to show at first. */
const MAX_OWNERS = 8;
/** A shortened list begins with those who need help, and then those who have sent last. */
const ORDER: readonly Stage[] = [
  'hindered',
  'sent',
  'joined',
  'few_photos',
  'unseen',
  'refused',
  'withdrawn',
  'revoked',
];
const Renewed = record({ links: OwnerLinks });

export function OwnerList({ run }: { run: OpenRun }): JSX.Element {
  const dashboard = useModel();
  const { view } = run.playback;
  const owners = ownersOf(view, useConnections(run));
  const { isAllowed: mayInvite } = useCommands(run);
  const { isBusy, problem, renew } = useRenewal(view.run);
  const linkOf = ({ site, stage }: Owner) =>
    mayInvite && stage !== 'revoked' ? dashboard.ownerLinks.get(site.user) : undefined;
  const [shown, showAllButton] = useFirstRows(inOrder(owners), MAX_OWNERS, 'owners');
  const lackingLinks = owners.filter((owner) => owner.stage === 'unseen' && !linkOf(owner));
  const row = (owner: Owner): JSX.Element => {
    const link = linkOf(owner);
    return (
      <li key={owner.site.user} data-site={owner.site.user}>
        <Standing owner={owner} run={run} />
        <div class="tools">
          {link && <LinkButtons link={link} />}
          {mayInvite && (
            <button
              type="button"
              class="quiet"
              aria-label={`New link for ${owner.site.user}`}
              disabled={isBusy}
              onClick={() => void renew([owner])}
            >
              New link
            </button>
          )}
        </div>
      </li>
    );
  };
  return (
    <Card title="Owners" id="sites" aside={<span class="soft">{tallyOf(owners)}</span>}>
      {owners.some(linkOf) && (
        <>
          <p class="lead">{LINKS_ADVICE}</p>
          <AddressCaution address={dashboard.api!.base} />
        </>
      )}
      <Problem>{problem}</Problem>
      <ul class="plain owners">{shown.map(row)}</ul>
      <div class="tools">
        {showAllButton}
        {mayInvite && lackingLinks.length > 1 && (
          <button type="button" class="quiet more" disabled={isBusy} onClick={() => void renew(lackingLinks)}>
            New links for the {lackingLinks.length} who have not opened theirs
          </button>
        )}
      </div>
    </Card>
  );
}

/** Sort only a list that is shortened, so that the rows of a small run stay in their places. */
function inOrder(owners: readonly Owner[]): readonly Owner[] {
  if (owners.length <= MAX_OWNERS) return owners;
  const rank = ({ stage }: Owner): number => ORDER.indexOf(stage);
  const lastRound = ({ sent }: Owner): number => sent?.round ?? 0;
  return [...owners].sort((a, b) => rank(a) - rank(b) || lastRound(b) - lastRound(a));
}

/** A closed tab is normal, so only presence is marked. */
function Standing({ owner, run }: { owner: Owner; run: OpenRun }): JSX.Element {
  const state = useModel().sites.find(({ site }) => site === owner.site.user);
  const { kind, label } = STAGES[owner.stage];
  const details = detailsOf(owner, run.playback.view, state);
  const scores = scoresOf(owner);
  return (
    <>
      <div class="owner">
        <b>{owner.site.user}</b>
        {owner.isHere && <small class="here">here now</small>}
      </div>
      <div class="standing">
        <Chip kind={kind}>{label}</Chip> <ExternalText>{details}</ExternalText>
        {scores && <small>{scores}</small>}
      </div>
    </>
  );
}

/** Return the means to replace the links of owners. It asks first, because their old links may have been sent. */
function useRenewal(run: string) {
  const dashboard = useModel();
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState('');
  const renew = async (owners: readonly Owner[]): Promise<void> => {
    if (!(await askFirst(questionFor(owners)))) return;
    setBusy(true);
    setProblem('');
    try {
      const request = { sites: owners.map(({ site }) => site.user), address: dashboard.api!.base };
      const { links } = await dashboard.callGateway((api) => api.post(`runs/${run}/links`, request, Renewed));
      dashboard.keepLinks(links);
      dashboard.changed();
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setProblem(asSentence(error.message));
    } finally {
      setBusy(false);
    }
  };
  return { isBusy, problem, renew };
}

function questionFor(owners: readonly Owner[]) {
  const names = owners.map(({ site }) => site.user);
  const action = names.length === 1 ? 'Make a new link' : `Make ${names.length} new links`;
  const title = `${action} for ${shortList(names)}?`;
  if (owners[0]!.stage === 'revoked') {
    return { title, action, details: 'With it, this owner can take part again, also in other runs that name it.' };
  }
  const details =
    'The old link stops working at once, even if you have sent it already, and in all runs. An owner who opens the ' +
    'new link in the same browser keeps all photos and labels. What was sent stays in the model.';
  return { title, action, details };
}
