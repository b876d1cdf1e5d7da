/** Asks the gateway for the state of the run, and for what has become of a visitor's updates. */
import type { Receipt, SharedModel, Standing } from '../../schemas/generated/gateway';
import type { Gateway } from '../gateway';
import { stateOf } from './answer_state';
import { contains, type Edit, isUnsettled, type Ledger } from './ledger';
import { forgetDeleted, renew } from './ledger_edits';

export interface Review {
  readonly model: SharedModel;
  /** Brings the ledger up to date. */
  readonly edit: Edit;
}

type Server = Pick<Gateway, 'token' | 'model' | 'receipt'>;

/** `before` is the ledger as it is now, and must not change meanwhile. Rejects if the gateway does not answer. */
export async function review(gateway: Server, run: string, before: Ledger | null): Promise<Review> {
  // The consent to send the browser's name ends with the last example.
  if (before === null || before.entries.length === 0) {
    const model = await gateway.model(run);
    return { model, edit: (ledger) => model.places ?? noteRound(ledger, null) };
  }
  const earlierTokens = before.updates.map(({ token }) => token ?? gateway.token).reverse();
  const tokens = [...new Set([gateway.token, ...earlierTokens])];
  // A token is like fb_ID_SECRET.
  const ids = tokens.slice(1).map((token) => `&token_id=${token.split('_')[1] ?? ''}`);
  const query = `?client=${before.name}${ids.join('')}`;
  const model = await gateway.model(run, query);
  const openRound = model.places?.round ?? null;
  const receipts = new Map<number, Receipt>();
  for (const { round } of before.updates.filter(isUnsettled)) {
    const hasEnded = openRound === null || round < openRound;
    if (hasEnded && !receipts.has(round)) receipts.set(round, await gateway.receipt(run, round, query));
  }
  const edit: Edit = (ledger) => {
    const isOvertaken = ledger.round !== before.round && (ledger.round ?? Infinity) > (openRound ?? Infinity);
    // Another tab has stored newer facts in the meantime.
    if (isOvertaken) return;
    for (const [round, receipt] of receipts) settle(ledger, round, receipt, tokens);
    noteStandings(ledger, new Map(model.standings.map((standing, position) => [tokens[position]!, standing])));
    renewRepeated(ledger, before);
    notePseudonym(ledger, model.standings[0]);
    noteRound(ledger, openRound);
  };
  return { model, edit };
}

/**
 * Give the updates of a round their final outcome. If the receipt is not final, the next review fetches it again.
 * It covers only `tokens`, and another tab may have sent an update with a further one since the review began.
 */
function settle(ledger: Ledger, round: number, receipt: Receipt, tokens: readonly string[]): void {
  if (!receipt.is_final) return;
  const covered = ledger.updates.filter(({ token }) => token === null || tokens.includes(token));
  const unsettled = covered.filter((update) => update.round === round && isUnsettled(update));
  const listed = unsettled.filter(({ place, sha256 }) => receipt.counted[place] === sha256);
  for (const update of unsettled) update.outcome = update.outcome === 'accepted' ? 'missed' : 'vanished';
  for (const update of listed) update.outcome = 'counted';
  const counted = listed.at(-1);
  if (counted === undefined) return;
  // Class sums are sent again after each answer, so most updates only repeat a part of the counted one.
  const needless = unsettled.filter(
    (update) => update !== counted && update.answers.every((print) => contains(counted, print)),
  );
  ledger.updates = ledger.updates.filter((update) => !needless.includes(update));
}

function noteStandings(ledger: Ledger, byToken: ReadonlyMap<string | null, Standing>): void {
  const pseudonyms = new Set(ledger.pseudonyms);
  for (const update of ledger.updates) {
    const standing = byToken.get(update.token);
    if (standing === undefined) continue;
    update.isDropped = standing.dropped.some(({ first, last }) => first <= update.round && update.round <= last);
    pseudonyms.add(standing.pseudonym);
  }
  ledger.pseudonyms = [...pseudonyms];
}

/** Note the pseudonym before an update leaves. The visitor may delete all examples before another review can. */
function notePseudonym(ledger: Ledger, standing?: Standing): void {
  const willSend = ledger.entries.some((entry) => stateOf(ledger, entry).name === 'waiting');
  if (standing && willSend) ledger.pseudonyms = [...new Set([...ledger.pseudonyms, standing.pseudonym])];
}

/** Decide about the answers that were repeated before this review began. A later drop must not bring them back. */
function renewRepeated(ledger: Ledger, before: Ledger): void {
  const repeated = new Set(before.entries.filter(({ isRepeated }) => isRepeated).map(({ id }) => id));
  for (const entry of ledger.entries) {
    if (!entry.isRepeated || !repeated.has(entry.id)) continue;
    entry.isRepeated = false;
    renew(ledger, entry);
  }
}

function noteRound(ledger: Ledger, round: number | null): void {
  ledger.round = round;
  forgetDeleted(ledger);
}
