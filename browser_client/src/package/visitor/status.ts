/**
 * Describes what has become of a visitor's answers, as the page reads it in `client.state.visitor`.
 *
 * Answers are first `queued`, `sending` or `offline`, or wait for the `nextRound`. They have `arrived` once the gateway
 * has accepted an update with them, and are `lost` if that can no longer happen. After arrival, the status follows the
 * model that will include them, from `waiting` through `coming` to `here`.
 */
import type { SharedModel } from '../../schemas/generated/gateway';
import type { KeptExample, VisitorState, VisitorStatus } from '../api';
import type { Entry, Kept, Ledger } from './kept';
import type { Rule } from './rule';
import { textOf } from './words';

/**
 * What the page is doing about answers that have not arrived. It cannot reach the gateway (`offline`), is preparing or
 * uploading an update (`sending`), or waits for its turn in a round (`queued`).
 */
export type Activity = 'offline' | 'sending' | 'queued';

export function describe(kept: Kept, rule: Rule, model: SharedModel, activity: Activity): VisitorState {
  const { ledger } = kept;
  const { places } = model;
  const entries = ledger?.entries ?? [];
  const arrivalRounds = entries.map((entry) => rule.arrivedIn(ledger!, entry));
  const underway = entries.filter((_, index) => arrivalRounds[index] === null);
  // This is one status for all answers together.
  const answers = entries.length > 0 ? fateOf(underway, ledger!, rule, model, activity) : null;
  const missing = places ? Math.max(0, places.count - places.taken) : 0;
  // Report on the next model only once this visitor has nothing more to send in the current round.
  const isDoneForThisRound = answers === 'arrived' || answers === 'nextRound';
  const status: VisitorStatus = {
    answers,
    arrived: entries.length - underway.length,
    model: isDoneForThisRound ? nextModel(arrivalRounds, model, missing) : null,
    missing,
    end: endOf(rule, model),
  };
  return {
    text: textOf(status),
    status,
    examples: entries.map((entry, index) => shown(kept, entry, arrivalRounds[index] !== null)),
    isStored: kept.hasStorage,
    missing,
    model: model.round,
    open: status.end === null,
  };
}

/** Return the status of the visitor's answers, of which those in `underway` have not arrived. */
function fateOf(
  underway: readonly Entry[],
  ledger: Ledger,
  rule: Rule,
  { places }: SharedModel,
  activity: Activity,
): VisitorStatus['answers'] {
  if (underway.length === 0) return 'arrived';
  if (activity === 'sending') return activity;
  // Answers are lost if no round follows, if this browser's privacy budget is spent, or if none will be sent again.
  const areGivenUp = underway.every((entry) => rule.isFinished(ledger, entry));
  if (places === null || rule.isSpent || areGivenUp) return 'lost';
  if (activity === 'queued' && rule.isFull(ledger, places)) return 'nextRound';
  return activity;
}

/**
 * Return whether the model that includes the answers is `here`, `waiting` for `missing` visitors, or `coming` because
 * its round is full. `rounds` has the round in which each answer has arrived, or null.
 */
function nextModel(rounds: readonly (number | null)[], model: SharedModel, missing: number): VisitorStatus['model'] {
  if (rounds.every((round) => round !== null && round <= model.round)) return 'here';
  if (model.places === null) return null;
  return missing > 0 ? 'waiting' : 'coming';
}

/**
 * Return why further answers cannot count: the run is over, or the privacy budget is spent. Return null if they can.
 */
function endOf(rule: Rule, model: SharedModel): VisitorStatus['end'] {
  if (!model.is_open) return 'over';
  return rule.isSpent ? 'spent' : null;
}

/** Return a stored example in its public form. `counted` is true if it has arrived. */
function shown({ contents }: Kept, { id, label }: Entry, counted: boolean): KeptExample {
  const { example } = contents.get(id)!;
  return { id, label, counted, example: example instanceof ArrayBuffer ? pictureOf(example) : example };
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
