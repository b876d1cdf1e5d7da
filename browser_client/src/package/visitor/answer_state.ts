/** Derives the state of a kept answer. The state decides what is sent, and every text and count on the page. */
import { VISITOR_ROUNDS } from '../../schemas/generated/constants';
import { contains, type Entry, isUnsettled, type Ledger, printOf, type SentUpdate, updatesWith } from './ledger';

export type AnswerState =
  /** The answer is stored, and no update that may still count has it. */
  | { readonly name: 'waiting' }
  /** It is in an update that may or may not count at the server. */
  | { readonly name: 'sent' }
  /** The gateway has it for a round that has no receipt yet. */
  | { readonly name: 'accepted'; readonly round: number }
  /** It is in the model of this round, from which the newest model descends. */
  | { readonly name: 'counted'; readonly round: number }
  /** The operator has dropped it. Only the visitor can give it again. */
  | { readonly name: 'dropped' }
  /** It has gone into as many rounds as it may, and none has counted it. */
  | { readonly name: 'lost' };

export function stateOf(ledger: Ledger, entry: Entry): AnswerState {
  const valid = updatesWith(ledger, entry).filter(({ isDropped }) => !isDropped);
  const counted = valid.find(({ outcome }) => outcome === 'counted');
  if (counted) return { name: 'counted', round: counted.round };
  const accepted = valid.find((update) => update.outcome === 'accepted' && !isTakenBack(ledger, update, entry));
  if (accepted) return { name: 'accepted', round: accepted.round };
  if (valid.some(isUnsettled)) return { name: 'sent' };
  const attempts = attemptsOf(ledger, entry);
  if (attempts.some(({ isDropped }) => isDropped)) return { name: 'dropped' };
  // The limit protects secure aggregation, in which the server sees only each round's total. A hostile server could
  // claim in every receipt that the answer has not counted, and then isolate it by comparing any number of totals.
  return { name: roundsIn(attempts) < VISITOR_ROUNDS ? 'waiting' : 'lost' };
}

/** Return the updates with an answer, except those from before the visitor had to give it again. */
export const attemptsOf = (ledger: Ledger, entry: Entry): SentUpdate[] =>
  updatesWith(ledger, entry).filter(({ round }) => round >= entry.since);

export const roundsIn = (updates: readonly SentUpdate[]): number => new Set(updates.map(({ round }) => round)).size;

/** Return whether a later update without the answer may have replaced this one, as after a change of the label. */
function isTakenBack({ updates }: Ledger, update: SentUpdate, entry: Entry): boolean {
  const later = updates.slice(updates.indexOf(update) + 1);
  const replacing = later.filter(({ round, token }) => round === update.round && token === update.token);
  return replacing.some((other) => !contains(other, printOf(entry)));
}
