/**
 * The `Rule` of runs with class sums: each answer of a visitor is sent at once, and counts once.
 *
 * In such a run, an update contains the sum of the examples' features for each class, so an answer that counted twice
 * would weigh double for ever. A round's receipt lists the updates that it has counted. An update is "unsettled" until
 * the browser has seen that receipt. The ledger is the browser's stored record of its answers (kept.ts).
 *
 * Within a round, an update has all open answers and replaces the visitor's earlier one. So sending again is always safe.
 * An answer goes into another round only after the first one's receipt shows that it has not counted there. For that,
 * each update is in the ledger before it leaves. agents/core/rounds/answer_round.py has the server's part.
 */
import { UPDATES_PER_EXAMPLE, VISITOR_ROUNDS } from '../../schemas/generated/constants';
import type { Receipt, SharedModel } from '../../schemas/generated/gateway';
import { type Entry, isSameAnswer, type Ledger, type Unsettled } from './kept';
import type { Edit, Need, Round, Rule, Update } from './rule';

export class CountOnce implements Rule {
  readonly sendsClassSums = true;
  /** Opening the model again would take longer than all the rest of an answer. */
  readonly lingerMs = 120_000;
  readonly isSpent = false;

  /** `token` is the page's public one. `receiptOf` rejects while the gateway cannot be reached. */
  constructor(
    private readonly token: string,
    private readonly receiptOf: (round: number) => Promise<Receipt>,
  ) {}

  async refresh(): Promise<void> {}

  need(ledger: Ledger, polled: Round): Need {
    const round = newestRound(ledger, polled);
    const sent = this.#replaceable(ledger, round.round);
    const last = sent.at(-1);
    const isInLastUpdate = (entry: Entry): boolean => last?.isAccepted === true && has(last, entry);
    const hasNews = !this.batch(ledger, round).every(isInLastUpdate);
    const mayReplaceAgain = sent.length < UPDATES_PER_EXAMPLE * round.max_examples;
    if (hasNews && mayReplaceAgain) return 'now';
    const isWaiting = (entry: Entry): boolean =>
      this.arrivedIn(ledger, entry) === null && !this.isFinished(ledger, entry);
    return ledger.entries.some(isWaiting) ? 'later' : 'none';
  }

  batch(ledger: Ledger, polled: Round): Entry[] {
    const { round, max_examples } = newestRound(ledger, polled);
    const open = ledger.entries.filter((entry) => this.maySend(ledger, entry, round));
    // An answer that the round already has must not be pushed out of it.
    const sent = open.filter(({ rounds }) => rounds.includes(round));
    const unsent = open.filter(({ rounds }) => !rounds.includes(round));
    return [...sent, ...unsent].slice(0, max_examples);
  }

  maySend(ledger: Ledger, entry: Entry, round: number): boolean {
    const replaceable = this.#replaceable(ledger, round);
    const mayCountElsewhere = updatesWith(ledger, entry).some((update) => !replaceable.includes(update));
    return !mayCountElsewhere && !this.isFinished(ledger, entry);
  }

  isFull(ledger: Ledger, round: Round): boolean {
    return this.need(ledger, round) === 'later';
  }

  noteSent(ledger: Ledger, update: Update): void {
    ledger.unsettled = [...unsettled(ledger), { ...update, token: this.token, isAccepted: false }];
  }

  noteAccepted(ledger: Ledger, { place, sha256 }: Update): void {
    for (const update of unsettled(ledger)) {
      if (update.place === place && update.sha256 === sha256) update.isAccepted = true;
    }
  }

  async review(ledger: Ledger, { places }: SharedModel): Promise<Edit[]> {
    const edits: Edit[] = [];
    for (const round of new Set(unsettled(ledger).map((update) => update.round))) {
      if (places !== null && round >= places.round) continue;
      const receipt = await this.receiptOf(round);
      if (receipt.is_final) edits.push((newest) => settle(newest, round, receipt));
    }
    return edits;
  }

  arrivedIn(ledger: Ledger, entry: Entry): number | null {
    const accepted = unsettled(ledger).filter(({ isAccepted }) => isAccepted);
    const isReplaced = (update: Unsettled, index: number): boolean =>
      accepted.slice(index + 1).some(({ round, token }) => round === update.round && token === update.token);
    const counting = accepted.find((update, index) => has(update, entry) && !isReplaced(update, index));
    return entry.inModel?.[entry.index] ?? counting?.round ?? null;
  }

  isFinished(ledger: Ledger, entry: Entry): boolean {
    if (entry.inModel?.[entry.index] !== undefined) return true;
    // A consent that an earlier version has stored covers training only. The next answer asks again.
    if (!ledger.agreement.offer.facts?.hasClassSums) return true;
    // With false receipts, a server could otherwise get an answer into any number of masked sums, and compare them.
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

const has = (update: Unsettled, entry: Entry): boolean => update.answers.some((answer) => isSameAnswer(answer, entry));

const updatesWith = (ledger: Ledger, entry: Entry): Unsettled[] =>
  unsettled(ledger).filter((update) => has(update, entry));

/** Return the latest round that is known. The visitor may have had a place in one that no poll has shown yet. */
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
