/**
 * Derives how far each owner of unlabelled photos has come. Owners come on different days, and a model has the latest
 * sums of each, so the newest round does not show who has sent.
 */
import { newestRound } from './result';
import { isCounted } from './round_view';
import type { RunView } from './run_view';
import type { RealUser } from './site_joins';

/** The latest sums of an owner. */
export interface Sending {
  readonly at: string;
  readonly round: number;
  /** The number of photos. It is 0 if masks hide it. */
  readonly photos: number;
}

/** An owner who is `unseen` has not opened the run. One who is `hindered` reports another problem than those here. */
export type Stage = 'unseen' | 'joined' | 'sent' | 'few_photos' | 'refused' | 'withdrawn' | 'revoked' | 'hindered';

export interface Owner {
  readonly site: RealUser;
  readonly stage: Stage;
  readonly sent: Sending | null;
  /** Whether the newest model has sums of this owner, from whichever round. */
  readonly isInModel: boolean;
  readonly isHere: boolean;
}

const ALPHABET = new Intl.Collator('en', { numeric: true });

/** Return the owners in alphabetical order. `connections` has the state of each site, if it is known. */
export function ownersOf(view: RunView, connections: ReadonlyMap<string, string>): Owner[] {
  const sendings = latestSendings(view);
  const inModel = new Set(view.rounds.get(newestRound(view))?.head?.sites);
  const sites = [...view.real_users.values()].sort((a, b) => ALPHABET.compare(a.user, b.user));
  return sites.map((site) => {
    const sent = sendings.get(site.user) ?? null;
    const connection = connections.get(site.user);
    const stage = stageOf(site, sent, connection);
    return { site, sent, stage, isInModel: inModel.has(site.user), isHere: connection === 'connected' };
  });
}

/** Return whether an owner would answer a round now. */
export const canAnswer = ({ site, isHere }: Owner): boolean => isHere && site.joined?.problem === null;

/** Return whether the next model leaves out an owner's sums. Mirrors `LEAVING` in agents/core/schemas/real_users.py. */
export const hasLeft = ({ stage }: Owner): boolean => ['revoked', 'withdrawn', 'few_photos'].includes(stage);

function latestSendings({ rounds }: RunView): Map<string, Sending> {
  const sendings = new Map<string, Sending>();
  for (const { round, tasks, failed } of rounds.values()) {
    if (failed) continue;
    for (const task of [...tasks.values()].filter(isCounted)) {
      const { user, submitted_at, trained_examples } = task;
      sendings.set(user, { at: submitted_at!, round, photos: trained_examples });
    }
  }
  return sendings;
}

function stageOf({ joined, withdrawn }: RealUser, sent: Sending | null, connection: string | undefined): Stage {
  const problem = joined?.problem ?? null;
  if (withdrawn) return 'withdrawn';
  if (connection === 'revoked') return 'revoked';
  if (connection === 'refused') return 'hindered';
  if (problem === 'declined') return sent ? 'withdrawn' : 'refused';
  if (problem === 'few_photos') return 'few_photos';
  // The earlier sums of an owner who is undecided, or holds new ones back, stay in the model.
  if (problem !== null && problem !== 'undecided' && problem !== 'held_back') return 'hindered';
  if (sent) return 'sent';
  return joined || connection === 'connected' ? 'joined' : 'unseen';
}
