/**
 * Shows which of the invited sites are connected. The gateway reports these states, so they are not part of any run's
 * events.
 */
import type { JSX } from 'preact';
import { REFUSED_VERSIONS, WITHHELD } from '../../schemas/generated/events';
import type { SiteState } from '../../schemas/generated/gateway';
import { useModel } from '../context';
import { asSentence, quantity } from '../format';
import type { OpenRun } from '../model';
import { newRun } from '../route';
import { Card, Chip, Link } from './elements';

/** Return a site's state, or `refused` if it is away because the gateway refuses its version. */
function connectionOf({ state, version }: SiteState): SiteState['state'] | 'refused' {
  return version && state === 'away' ? 'refused' : state;
}

/**
 * Return the state of each site's connection, by name. The states describe the present, so the map is empty for a run
 * from a file (no `feed`), during a replay, and after the run's end. Only administrators get the states.
 */
export function useConnections({ feed, playback }: OpenRun): ReadonlyMap<string, string> {
  const { sites } = useModel();
  const isNow = feed !== null && playback.isLive && playback.view.finished_at === null;
  return new Map(isNow ? sites.map((site) => [site.site, connectionOf(site)]) : []);
}

/** Count the sites in each state: "3 connected, 1 away". */
export function tally(states: readonly (string | undefined)[]): string {
  const parts = [];
  for (const state of ['connected', 'away', 'refused', 'revoked']) {
    const count = states.filter((other) => other === state).length;
    if (count > 0) parts.push(`${count} ${state}`);
  }
  return parts.join(', ');
}

/**
 * Describe what keeps a site from taking part. `withheld` is the code of the reason why it does not send its summary.
 * `undecided` and `declined` count open runs.
 */
function hindrances({ version, withheld, undecided, declined }: SiteState): string[] {
  const texts = [];
  if (version) texts.push(REFUSED_VERSIONS[version]);
  if (withheld) texts.push(`its newest summary ${WITHHELD[withheld]}`);
  if (undecided > 0) texts.push(`it has yet to decide on ${quantity(undecided, 'runs')}`);
  if (declined > 0) texts.push(`it has refused ${quantity(declined, 'runs')}`);
  return texts;
}

/** An owner's closed tab is normal. The page of a run says if it needs a site that is away. */
const chipOf = (site: SiteState): string => (connectionOf(site) === 'away' ? 'absent' : connectionOf(site));

/** List the invited sites, if any. A site without a valid token is `revoked`, also if its invitation only expired. */
export function InvitedSites(): JSX.Element | null {
  const { sites } = useModel();
  if (sites.length === 0) return null;
  return (
    <Card title="Invited sites" id="invited" aside={<span class="soft">{tally(sites.map(connectionOf))}</span>}>
      <ul class="plain invited">
        {sites.map((site) => (
          <li key={site.site}>
            <b>{site.site}</b> <Chip kind={chipOf(site)}>{site.expired ? 'expired' : connectionOf(site)}</Chip>
            {hindrances(site).map((text) => (
              <small key={text}> {asSentence(text)}</small>
            ))}
          </li>
        ))}
      </ul>
      <p class="lead">
        <Link to={newRun('sites')}>Start a run at these sites</Link>
      </p>
    </Card>
  );
}
