/**
 * Describes what has become of a visitor's answers, as the page reads it in `client.state.visitor`.
 *
 * Answers are first `queued`, `sending` or `offline`, or wait for the `nextRound`. They have `arrived` once the gateway
 * has accepted an update with them, and are `lost` if that can no longer happen. After arrival, the status follows the
 * model that will include them, from `waiting` through `coming` to `here` or `withheld`.
 */
import type { SharedModel } from '../../schemas/generated/gateway';
import type { KeptExample, VisitorState, VisitorStatus } from '../api';
import { type AnswerState, stateOf } from './answer_state';
import type { Kept } from './kept';
import { type Entry, type Ledger, sentClasses } from './ledger';
import type { Round, Rule } from './rule';
import { textOf } from './words';

/**
 * What the page is doing about answers that have not arrived. It cannot reach the gateway (`offline`), is preparing or
 * uploading an update (`sending`), or waits for its turn in a round (`queued`).
 */
export type Activity = 'offline' | 'sending' | 'queued';

type Stored = Pick<Kept, 'ledger' | 'contents' | 'hasStorage'>;

const PUBLIC_STATES: Readonly<Record<AnswerState['name'], KeptExample['state']>> = {
  waiting: 'waiting',
  sent: 'waiting',
  accepted: 'arrived',
  counted: 'arrived',
  dropped: 'dropped',
  lost: 'lost',
};

/** `isCurrent` is false while `model` may be out of date, so that nothing is said about the next model. */
export function describe(
  kept: Stored,
  rule: Rule,
  model: SharedModel,
  activity: Activity,
  isCurrent: boolean,
): VisitorState {
  const { ledger } = kept;
  const { places } = model;
  // The last update that the privacy budget allows has spent it before it leaves.
  const maySend = ledger !== null && places !== null && (activity === 'sending' || rule.allowsUpdates(ledger));
  const examples = examplesOf(kept, maySend);
  const count = (state: KeptExample['state']): number => examples.filter((example) => example.state === state).length;
  // This is one status for all answers together.
  let answers: VisitorStatus['answers'] = null;
  if (count('waiting') > 0)
    answers = activity === 'queued' && isClosed(ledger!, rule, places!) ? 'nextRound' : activity;
  else if (count('lost') > 0) answers = 'lost';
  else if (count('arrived') > 0) answers = 'arrived';
  const missing = places ? (places.missing ?? Math.max(0, places.count - places.taken)) : 0;
  // Report on the next model only once this visitor has nothing more to send in the current round.
  const isDoneForThisRound = answers === 'arrived' || answers === 'nextRound';
  const next = isDoneForThisRound && isCurrent ? nextModel(ledger!, model, missing) : null;
  const status: VisitorStatus = {
    answers,
    arrived: count('arrived'),
    dropped: count('dropped'),
    model: next,
    missing,
    dueAt: next !== null && needsOpenRound(ledger!, places) ? dueAt(places) : null,
    end: endOf(rule, model),
  };
  return {
    text: textOf(status),
    status,
    examples,
    classes: ledger?.classes ?? [],
    pseudonyms: pseudonymsOf(ledger),
    isStored: kept.hasStorage,
    missing,
    model: model.round,
    open: status.end === null,
  };
}

/** Return whether no round takes this visitor's answers now. Round 0 lasts until the operator starts the first. */
const isClosed = (ledger: Ledger, rule: Rule, round: Round): boolean => round.round === 0 || rule.isFull(ledger, round);

/** Return whether an answer that may still count is in no model yet. */
function needsOpenRound(ledger: Ledger, places: SharedModel['places']): boolean {
  return ledger.entries.some((entry) => {
    const state = stateOf(ledger, entry);
    // A migrated ledger can have an answer as counted while its round is open.
    if (state.name === 'counted') return places !== null && state.round >= places.round;
    return state.name !== 'dropped' && state.name !== 'lost';
  });
}

/** Return when the round's period ends. Null if it has none, or if that is over, so that only visitors can be missing. */
function dueAt(places: SharedModel['places']): number | null {
  const end = places?.period_end ? Date.parse(places.period_end) : 0;
  return end > Date.now() ? end : null;
}

/** Return the state of the model that includes all answers which are not dropped or lost. */
function nextModel(ledger: Ledger, model: SharedModel, missing: number): VisitorStatus['model'] {
  const { places } = model;
  if (needsOpenRound(ledger, places)) {
    if (places === null || places.round === 0) return null;
    return missing > 0 ? 'waiting' : 'coming';
  }
  const states = ledger.entries.map((entry) => stateOf(ledger, entry));
  const isShared = states.every((state) => state.name !== 'counted' || state.round <= model.round);
  if (isShared) return 'here';
  return model.awaits_score ? 'coming' : 'withheld';
}

/**
 * Return why further answers cannot count: the run is over, or the privacy budget is spent. Return null if they can.
 */
function endOf(rule: Rule, model: SharedModel): VisitorStatus['end'] {
  if (!model.is_open) return 'over';
  return rule.isSpent ? 'spent' : null;
}

/**
 * Return the stored examples in their public form. Those that still wait are lost unless the page `maySend`. By default
 * it may, unless a review has shown that the run is over.
 */
export function examplesOf({ ledger, contents }: Stored, maySend = ledger?.round !== null): KeptExample[] {
  return (ledger?.entries ?? []).map((entry) => {
    const { id, label } = entry;
    const stored = contents.get(id)!.example;
    const example = stored instanceof ArrayBuffer ? pictureOf(stored) : stored;
    let state = PUBLIC_STATES[stateOf(ledger!, entry).name];
    if (state === 'waiting' && !maySend) state = 'lost';
    return { id, label, state, counted: state === 'arrived', earlierLabels: earlierLabels(ledger!, entry), example };
  });
}

/** Return the other labels of an example that have arrived, and that are neither replaced nor dropped. */
function earlierLabels(ledger: Ledger, entry: Entry): KeptExample['earlierLabels'] {
  const hasArrived = (index: number): boolean => PUBLIC_STATES[stateOf(ledger, { ...entry, index }).name] === 'arrived';
  const others = sentClasses(ledger, entry.id).filter((index) => index !== entry.index);
  return others.filter(hasArrived).map((index) => {
    const name = ledger.classes[index] ?? null;
    // The classes of a regression are named after its levels.
    return name !== null && typeof entry.label === 'number' ? Number(name) : name;
  });
}

/**
 * Return the names by which the operator can take this browser's answers out, once an update may have arrived. They
 * stay after a removal, because the operator can undo that. Taking out needs class sums without masks.
 */
export function pseudonymsOf(ledger: Ledger | null): readonly string[] {
  if (ledger === null) return [];
  const { facts } = ledger.agreement.offer;
  const hasSent = ledger.updates.some(({ outcome }) => outcome !== 'vanished');
  return hasSent && facts?.hasClassSums && facts.masks === null ? ledger.pseudonyms : [];
}

/**
 * The Blob of each picture, so that the page gets the same object in every state. Pictures are stored as bytes, because
 * Safari's private windows store no Blob.
 */
const pictures = new WeakMap<ArrayBuffer, Blob>();

function pictureOf(bytes: ArrayBuffer): Blob {
  if (!pictures.has(bytes)) pictures.set(bytes, new Blob([bytes]));
  return pictures.get(bytes)!;
}
