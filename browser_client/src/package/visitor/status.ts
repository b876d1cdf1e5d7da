/**
 * Describes what has become of a visitor's answers, as the page reads it in `client.state.visitor`. api.ts explains the
 * values. `model.places` counts the visitors that the current round needs and has, and is null if no round will follow.
 */
import type { SharedModel } from '../../schemas/generated/gateway';
import type { KeptExample, VisitorState, VisitorStatus } from '../api';
import type { Entry, Kept, Ledger } from './kept';
import type { Rule } from './rule';
import { textOf } from './words';

/** What the page is doing about answers that have not arrived. */
export type Activity = 'offline' | 'sending' | 'queued';

export function describe(kept: Kept, rule: Rule, model: SharedModel, activity: Activity): VisitorState {
  const { ledger } = kept;
  const { places } = model;
  const entries = ledger?.entries ?? [];
  const rounds = entries.map((entry) => rule.arrivedIn(ledger!, entry));
  const underway = entries.filter((_, index) => rounds[index] === null);
  const answers = entries.length > 0 ? fateOf(underway, ledger!, rule, model, activity) : null;
  const missing = places ? Math.max(0, places.count - places.taken) : 0;
  const isDoneForThisRound = answers === 'arrived' || answers === 'nextRound';
  const status: VisitorStatus = {
    answers,
    arrived: entries.length - underway.length,
    model: isDoneForThisRound ? nextModel(rounds, model, missing) : null,
    missing,
    end: endOf(rule, model),
  };
  return {
    text: textOf(status),
    status,
    examples: entries.map((entry, index) => shown(kept, entry, rounds[index] !== null)),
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
  const areGivenUp = underway.every((entry) => rule.isFinished(ledger, entry));
  if (places === null || rule.isSpent || areGivenUp) return 'lost';
  if (activity === 'queued' && rule.isFull(ledger, places)) return 'nextRound';
  return activity;
}

/** Return the status of the model that follows the answers. `rounds` are those in which they have arrived. */
function nextModel(rounds: readonly (number | null)[], model: SharedModel, missing: number): VisitorStatus['model'] {
  if (rounds.every((round) => round !== null && round <= model.round)) return 'here';
  if (model.places === null) return null;
  return missing > 0 ? 'waiting' : 'coming';
}

function endOf(rule: Rule, model: SharedModel): VisitorStatus['end'] {
  if (!model.is_open) return 'over';
  return rule.isSpent ? 'spent' : null;
}

function shown({ contents }: Kept, { id, label }: Entry, counted: boolean): KeptExample {
  const { example } = contents.get(id)!;
  return { id, label, counted, example: example instanceof ArrayBuffer ? pictureOf(example) : example };
}

/** Pictures are stored as bytes, because Safari's private windows store no Blob. */
const pictures = new WeakMap<ArrayBuffer, Blob>();

function pictureOf(bytes: ArrayBuffer): Blob {
  if (!pictures.has(bytes)) pictures.set(bytes, new Blob([bytes]));
  return pictures.get(bytes)!;
}
