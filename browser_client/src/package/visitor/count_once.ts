/**
 * Decides when answers are sent in a run with class sums: at once, and so that each counts only once.
 *
 * An answer that counted twice would weigh double for ever. The ledger therefore follows each update:
 *
 * 1. `noteSent` adds it to `ledger.unsettled`, just before it leaves.
 * 2. `noteAccepted` marks it once the gateway has confirmed the upload. It may still not count.
 * 3. After the round, `review` fetches a receipt, which lists its update if that has counted. `settle` marks their
 *    answers as part of the model, and removes all of the round's updates from `ledger.unsettled`.
 *
 * Within a round, a new update replaces the visitor's earlier one, so it safely repeats that one's answers. An answer
 * goes into another round only after step 3 has shown that it has not counted. fedbus/visitors/answer_round.py has
 * the server's side.
 */
import { UPDATES_PER_EXAMPLE, VISITOR_ROUNDS } from '../../schemas/generated/constants';
import type { Receipt, SharedModel } from '../../schemas/generated/gateway';
import { type Entry, isSameAnswer, type Ledger, type Unsettled } from './kept';
import type { Edit, Need, Round, Rule, Update } from './rule';

export class CountOnce implements Rule {
  readonly sendsClassSums = true;
  /** The model stays open so long for another answer, because opening it takes longer than computing and sending. */
  readonly lingerMs = 120_000;
  /** This rule limits the rounds of each answer, and never those of the whole browser. */
  readonly isSpent = false;

  /** `token` is the page's public access token for the gateway. `receiptOf` rejects while that cannot be reached. */
  constructor(
    private readonly token: string,
    private readonly receiptOf: (round: number, client: string, tokens: string[]) => Promise<Receipt>,
  ) {}

  /** Do nothing, because this rule stores nothing outside the ledger. */
  async refresh(): Promise<void> {}

  /** `polled` is the open round according to the last poll of the gateway. */
  need(ledger: Ledger, polled: Round): Need {
    const round = newestRound(ledger, polled);
    const sent = this.#replaceable(ledger, round.round);
    const last = sent.at(-1);
    const isInLastUpdate = (entry: Entry): boolean => last?.isAccepted === true && contains(last, entry);
    const hasUnsentAnswers = !this.batch(ledger, round).every(isInLastUpdate);
    // Each new or changed answer causes another update, which replaces the last. The server limits their number in one
    // round, in proportion to the examples that an update may contain. Further answers wait for the next round.
    const mayReplaceAgain = sent.length < UPDATES_PER_EXAMPLE * round.max_examples;
    if (hasUnsentAnswers && mayReplaceAgain) return 'now';
    const isWaiting = (entry: Entry): boolean =>
      this.arrivedIn(ledger, entry) === null && !this.isFinished(ledger, entry);
    return ledger.entries.some(isWaiting) ? 'later' : 'none';
  }

  batch(ledger: Ledger, polled: Round): Entry[] {
    const { round, max_examples } = newestRound(ledger, polled);
    const open = ledger.entries.filter((entry) => this.maySend(ledger, entry, round));
    // The new update replaces the earlier one. Answers that were in that come first, so the limit never cuts them off.
    const sent = open.filter(({ rounds }) => rounds.includes(round));
    const unsent = open.filter(({ rounds }) => !rounds.includes(round));
    return [...sent, ...unsent].slice(0, max_examples);
  }

  /** Return whether an answer can go into this round's update without the risk of counting twice. */
  maySend(ledger: Ledger, entry: Entry, round: number): boolean {
    const replaceable = this.#replaceable(ledger, round);
    // Both lists contain the ledger's own objects, so `includes` can compare them by identity.
    const mayCountElsewhere = updatesWith(ledger, entry).some((update) => !replaceable.includes(update));
    return !mayCountElsewhere && !this.isFinished(ledger, entry);
  }

  /** Return whether answers are waiting that this round cannot take. */
  isFull(ledger: Ledger, round: Round): boolean {
    return this.need(ledger, round) === 'later';
  }

  /** Record an update as unsettled, just before it leaves the browser. */
  noteSent(ledger: Ledger, update: Update): void {
    ledger.unsettled = [...unsettled(ledger), { ...update, token: this.token, isAccepted: false }];
  }

  noteAccepted(ledger: Ledger, { place, sha256 }: Update): void {
    for (const update of unsettled(ledger)) {
      if (update.place === place && update.sha256 === sha256) update.isAccepted = true;
    }
  }

  /** Fetch the receipts of past rounds after a poll, and return the edits that settle their updates in the ledger. */
  async review(ledger: Ledger, { places: openRound }: SharedModel): Promise<Edit[]> {
    const edits: Edit[] = [];
    for (const round of new Set(unsettled(ledger).map((update) => update.round))) {
      // The open round has no receipt yet. Once the run has ended, no round is open.
      if (openRound !== null && round >= openRound.round) continue;
      const tokens = new Set(unsettled(ledger).map((update) => update.token));
      tokens.delete(this.token);
      const receipt = await this.receiptOf(round, ledger.name, [...tokens]);
      // If the receipt is not final yet, its updates stay unsettled, and the next poll fetches it again.
      if (receipt.is_final) edits.push((currentLedger) => settle(currentLedger, round, receipt));
    }
    return edits;
  }

  /** Return the round that has counted an answer, or else the one whose latest accepted update has it, or null. */
  arrivedIn(ledger: Ledger, entry: Entry): number | null {
    // The updates are in the order of sending, and a later one of the same round and token replaces an earlier one.
    const accepted = unsettled(ledger).filter(({ isAccepted }) => isAccepted);
    const isReplaced = (update: Unsettled, index: number): boolean =>
      accepted.slice(index + 1).some(({ round, token }) => round === update.round && token === update.token);
    const counting = accepted.find((update, index) => contains(update, entry) && !isReplaced(update, index));
    return entry.inModel?.[entry.index] ?? counting?.round ?? null;
  }

  isFinished(ledger: Ledger, entry: Entry): boolean {
    // An example with a changed label is a new answer.
    if (entry.inModel?.[entry.index] !== undefined) return true;
    // A consent from an earlier version does not cover class sums. Nothing is then sent until the visitor gives another
    // answer, and is asked again.
    if (!ledger.agreement.offer.facts?.hasClassSums) return true;
    // Give up after a few rounds, once no update with the answer is unsettled. This protects secure aggregation, in
    // which the server sees only each round's total. A hostile server could claim in every receipt that the answer has
    // not counted. It would then get the answer in any number of totals, and could isolate it by comparing them.
    return entry.rounds.length >= VISITOR_ROUNDS && updatesWith(ledger, entry).length === 0;
  }

  dispensable(ledger: Ledger): Entry[] {
    return ledger.entries.filter((entry) => this.isFinished(ledger, entry));
  }

  /** Return the updates that a new one for this round replaces. With another token, a browser is another visitor. */
  #replaceable(ledger: Ledger, round: number): Unsettled[] {
    return unsettled(ledger).filter((update) => update.round === round && update.token === this.token);
  }
}

const unsettled = (ledger: Ledger): Unsettled[] => ledger.unsettled ?? [];

const contains = (update: Unsettled, entry: Entry): boolean =>
  update.answers.some((answer) => isSameAnswer(answer, entry));

const updatesWith = (ledger: Ledger, entry: Entry): Unsettled[] =>
  unsettled(ledger).filter((update) => contains(update, entry));

/** Return the latest round that is known. The visitor may have sent an update for one that no poll has shown yet. */
function newestRound(ledger: Ledger, polled: Round): Round {
  const rounds = unsettled(ledger).map(({ round }) => round);
  return { ...polled, round: Math.max(polled.round, ...rounds) };
}

/** Mark the answers that a round has counted, and free its other ones for the next round. */
function settle(ledger: Ledger, round: number, receipt: Receipt): void {
  const counted = unsettled(ledger).filter(({ place, sha256 }) => receipt.counted[place] === sha256);
  for (const { id, index } of counted.flatMap(({ answers }) => answers)) {
    const entry = ledger.entries.find((kept) => kept.id === id);
    if (entry) entry.inModel = { ...entry.inModel, [index]: round };
  }
  ledger.unsettled = unsettled(ledger).filter((update) => update.round !== round);
}
