/** Collects the doubts that each site sends about its data when it joins a run, as codes such as `few_rows`. */
import { DOUBTS, type UserEvaluated, type UserJoined } from '../schemas/generated/events';

export interface RealUser {
  readonly user: string;
  /** The site's latest `user.joined`, or null before the first. A site can join again, as after repairing its data. */
  joined: UserJoined | null;
  /** The number of training examples in the latest `user.joined` that reported no problem. */
  announced: number | null;
  /**
   * The codes of all warnings about the site's data. They stay after a repair, since earlier rounds used the old data.
   */
  readonly doubts: Set<string>;
  /** Set if the site has left the run. */
  withdrawn?: true;
  /** The site's scores by round. */
  readonly evaluations: Map<number, UserEvaluated>;
}

const WITHDRAWN = 'it was withdrawn; its updates and scores are deleted, but whatever they added to the models remains';

export function newRealUser(user: string): RealUser {
  return { user, joined: null, announced: null, doubts: new Set(), evaluations: new Map() };
}

/**
 * Record a site's `user.joined`. With `mayGrow`, the run expects its number of examples to change.
 * Mirrors fedbus/runs/views/real_user.py.
 */
export function joinUser(user: RealUser, data: UserJoined, mayGrow = false): void {
  user.joined = data;
  // A site that reports a problem does not take part, so its data affect no result.
  if (data.problem !== null) return;
  for (const doubt of data.doubts) user.doubts.add(doubt);
  // A site misses changes in a folder that its own code reads, but its number of examples shows most of them. In a fit
  // it misses none, and that number also changes with its minimum, as when it approves its small cells.
  const hasOtherCount = user.announced !== null && data.examples !== null && user.announced !== data.examples;
  if (hasOtherCount && data.fit === null && !mayGrow) user.doubts.add('changed_data');
  user.announced = data.examples;
}

/** Return a sentence for each doubt of each site, and for each site that was withdrawn from the run. */
export function doubtsOfUsers(users: Iterable<RealUser>): string[] {
  const sentences = [];
  for (const { user, doubts, withdrawn } of users) {
    for (const [code, text] of Object.entries(DOUBTS)) {
      if (doubts.has(code)) sentences.push(`${user}: ${text}`);
    }
    if (withdrawn) sentences.push(`${user}: ${WITHDRAWN}`);
  }
  return sentences;
}
