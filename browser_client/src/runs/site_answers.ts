/**
 * Collects the doubts about each site's data. A doubt is a warning, such as "few rows", that a site sends in its answer
 * to a run (`user.joined`). Pages show the doubts above a run's figures. Events call a site a user.
 */
import { DOUBTS, type UserJoined } from '../schemas/generated/events';
import type { RealUser } from './real_users';

const WITHDRAWN = 'it was withdrawn; its updates and scores are deleted, but whatever they added to the models remains';

/** Return a user who has not answered yet. */
export function newRealUser(user: string): RealUser {
  return { user, joined: null, announced: null, doubts: new Set(), evaluations: new Map() };
}

/** Note a user's answer to the run. Mirrors agents/core/views/real_user.py. */
export function joinUser(user: RealUser, data: UserJoined): void {
  user.joined = data;
  if (data.problem !== null) return;
  for (const doubt of data.doubts) user.doubts.add(doubt);
  // A site of an earlier version sends no doubts, but its number of examples shows most changes.
  const areKnown = user.announced !== null && data.examples !== null;
  if (areKnown && user.announced !== data.examples) user.doubts.add('changed_data');
  user.announced = data.examples;
}

/** Return a sentence for each doubt of each user. */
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
