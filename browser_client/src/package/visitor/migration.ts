/** Converts a stored ledger to today's form. The records of the examples themselves have not changed. */
import { laterFormat } from './later_data';
import { type Answer, type Ledger, printOf, type SentUpdate, type Totals } from './ledger';
import { isLater } from './stored_ledgers';

/** The form without a number noted in each entry what had become of it. `inModel` and `unsettled` came with class sums. */
export interface FirstLedger extends Pick<Ledger, 'runStart' | 'name' | 'agreement' | 'tab'>, Totals {
  readonly entries: readonly FirstEntry[];
  readonly unsettled?: readonly Unsettled[];
}

interface FirstEntry extends Answer {
  readonly label: string | number;
  /** The rounds in which the answer was sent. */
  readonly rounds: readonly number[];
  /** Without class sums, the first of them that has accepted it. */
  readonly countedIn: number | null;
  /** Null until the totals included the example. */
  readonly wasWrong: boolean | null;
  /** With class sums, the round that has counted the example, for each of its labels. */
  readonly inModel?: Readonly<Record<number, number>>;
}

interface Unsettled extends Pick<SentUpdate, 'round' | 'place' | 'sha256' | 'token'> {
  readonly answers: readonly Answer[];
  readonly isAccepted: boolean;
}

/** No class has this index. */
const NO_LABEL = -1;

/** Throws FedbusError for a ledger of a later version. */
export function migrated(stored: Ledger | FirstLedger): Ledger {
  if (isLater(stored)) throw laterFormat();
  if ('version' in stored) return stored;
  const { runStart, name, agreement, tab } = stored;
  const entries = stored.entries.map(({ id, label, index }) => ({ id, label, index, since: 0, isRepeated: false }));
  const updates = updatesOf(stored);
  return { version: 2, runStart, name, agreement, tab, classes: [], round: 0, pseudonyms: [], entries, updates };
}

function updatesOf({ entries, unsettled = [], judged, corrected }: FirstLedger): SentUpdate[] {
  const wrong = new Set(entries.filter(({ wasWrong }) => wasWrong).map(({ id }) => id));
  const update = (round: number, outcome: SentUpdate['outcome'], answers: readonly Answer[]): SentUpdate => {
    const prints = answers.map((answer) => ({ ...printOf(answer), wasWrong: wrong.has(answer.id) }));
    return { round, place: '', sha256: '', token: null, answers: prints, outcome, isDropped: false, judged, corrected };
  };
  // An update of a round that never was keeps the totals, and the examples that they include.
  const predicted = entries.filter(({ wasWrong }) => wasWrong !== null).map(({ id }) => ({ id, index: NO_LABEL }));
  const updates = [update(0, 'missed', predicted)];
  for (const entry of entries) {
    const { id, countedIn, inModel = {} } = entry;
    for (const [index, round] of Object.entries(inModel)) {
      updates.push(update(round, 'counted', [{ id, index: Number(index) }]));
    }
    for (const round of entry.rounds) {
      const hasCounted = countedIn !== null && round >= countedIn;
      updates.push(update(round, hasCounted ? 'counted' : 'missed', [entry]));
    }
  }
  for (const { round, answers, isAccepted, place, sha256, token } of unsettled) {
    updates.push({ ...update(round, isAccepted ? 'accepted' : 'sent', answers), place, sha256, token });
  }
  return updates;
}
