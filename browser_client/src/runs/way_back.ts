/** Finds the earlier models of a run with visitors to which its owner can go back without harm. */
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
  const later = [...view.visitors!.choice.taken_out].filter(([at]) => at > round);
  if (later.length === 0) return [];
  const parts = visitorsIn(view, round).map((visitor) => ({ round, visitor }));
  return parts.filter((part) => later.some(([, removal]) => takesOut(removal, part)));
}

/** Return the rounds whose models would bring back answers that were taken out. */
export function modelsWithRemovedAnswers(view: RunView): Set<number> {
  const { models, taken_out, newest } = view.visitors!.choice;
  const removedIn = new Map<number, readonly Part[]>();
  for (const [round, { parent }] of models) {
    const removal = taken_out.get(round);
    const parts = [...(removedIn.get(parent) ?? []), ...removedFrom(view, round)];
    removedIn.set(round, removal ? parts.filter((part) => !takesOut(removal, part)) : parts);
  }
  // The owner has brought these back already.
  const restored = new Set(removedIn.get(newest));
  const bringsBack = (round: number): boolean => removedIn.get(round)!.some((part) => !restored.has(part));
  return new Set([...models.keys()].filter(bringsBack));
}

/** Return this round or the nearest that it continues, whose model pages have had and which brings nothing back. */
export function safeRound(view: RunView, latest: number): number {
  const { models, shared } = view.visitors!.choice;
  const unwanted = modelsWithRemovedAnswers(view);
  let round = latest;
  while (!shared.has(round) || unwanted.has(round)) round = models.get(round)!.parent;
  return round;
}
