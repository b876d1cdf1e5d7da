/**
 * Finds the earlier models of a run with visitors to which the operator can go back without harm.
 *
 * The operator can take the answers of a round or of a visitor out of the model, for example after an attack. A later
 * round then makes a model without them. Going back to a model from before that removal would bring those answers back.
 *
 * Models are named by their round, and form a tree: each continues its `parent`, and round 0 is the root.
 */
import type { Removal } from '../schemas/generated/events';
import { isCounted } from './round_view';
import type { RunView } from './run_view';

/** The answers of one visitor in one round. */
interface Part {
  readonly round: number;
  readonly visitor: string;
}

const takesOut = (removal: Removal, part: Part): boolean =>
  removal.rounds.includes(part.round) || removal.visitors.includes(part.visitor);

/** Return the visitors whose updates count in a round. */
export function visitorsIn(view: RunView, round: number): string[] {
  const tasks = [...(view.rounds.get(round)?.tasks.values() ?? [])];
  return tasks.filter(isCounted).map(({ client }) => client);
}

/** Return the parts of a round that a later round has taken out. */
function removedFrom(view: RunView, round: number): Part[] {
  const later = [...view.visitors!.choice.taken_out].filter(([removedIn]) => removedIn > round);
  if (later.length === 0) return [];
  const parts = visitorsIn(view, round).map((visitor) => ({ round, visitor }));
  return parts.filter((part) => later.some(([, removal]) => takesOut(removal, part)));
}

/** Return the rounds whose models would bring back answers that were taken out. */
export function modelsWithRemovedAnswers(view: RunView): Set<number> {
  const { models, taken_out, newest } = view.visitors!.choice;
  // For each model, the parts that it still contains although some round has taken them out.
  // A model inherits the parts of its parent, which comes earlier in `models`, and adds those of its own round.
  const unwantedIn = new Map<number, readonly Part[]>();
  for (const [round, { parent }] of models) {
    const removal = taken_out.get(round);
    const parts = [...(unwantedIn.get(parent) ?? []), ...removedFrom(view, round)];
    unwantedIn.set(round, removal ? parts.filter((part) => !takesOut(removal, part)) : parts);
  }
  // If the newest model contains a removed part, the operator has already restored it by going back, so it is no
  // obstacle. The set compares by identity, which works because models inherit the same objects.
  const restored = new Set(unwantedIn.get(newest));
  const bringsBack = (round: number): boolean => unwantedIn.get(round)!.some((part) => !restored.has(part));
  return new Set([...models.keys()].filter(bringsBack));
}

/** Return `latest` or its nearest ancestor whose model web pages have had, and which brings no answers back. */
export function safeRound(view: RunView, latest: number): number {
  const { models, shared } = view.visitors!.choice;
  const unwanted = modelsWithRemovedAnswers(view);
  let round = latest;
  // The loop ends at round 0 at the latest, which pages have had and which contains no answers.
  while (!shared.has(round) || unwanted.has(round)) round = models.get(round)!.parent;
  return round;
}
