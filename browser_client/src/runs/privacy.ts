/**
 * Works out what a protected run does and does not promise. Mirrors fedbus/runs/views/privacy.py, but takes noise and
 * planned ε from the helpers' statements instead of computing them.
 */
import { epsilonOf } from '../privacy/epsilon';
import { LARGEST_USEFUL_EPSILON, OWN_HELPER } from '../schemas/generated/constants';
import { PRIVACY_NOTES as NOTES } from '../schemas/generated/events';
import type { RunView } from './run_view';

/**
 * Return the ε spent up to the latest model. It is null in a plain run, without noise, and before a helper has joined.
 */
export function epsilonSoFar({ protection, rounds }: RunView): number | null {
  if ((protection?.terms?.epsilon ?? null) === null) return null;
  // Each round's ε includes the earlier rounds, so the largest one is the total.
  return [...rounds.values()].reduce((most, { privacy }) => Math.max(most, privacy?.epsilon ?? 0), 0);
}

/** Return the helpers that have not joined. A protected run plans no round without them. */
export function absentHelpers({ protection }: RunView): readonly string[] {
  if (protection === null) return [];
  return [...protection.helpers].filter(([, key]) => key === null).map(([name]) => name);
}

/** Summarise the privacy of any run in a few words, for a comparison. */
export function privacyText(view: RunView): string {
  if (view.protection === null) return 'no secure aggregation';
  const { terms, helpers } = view.protection;
  let spent = 'secure aggregation';
  if (terms !== null) spent = terms.epsilon === null ? 'secure aggregation only' : `ε ${epsilonSoFar(view)}`;
  if (view.simulated !== null) return `${spent} (simulated, no protection)`;
  return helpers.size === 1 && helpers.has(OWN_HELPER) ? `${spent} (the operator can unmask)` : spent;
}

/**
 * Return the sentences on what the run does and does not promise. A plain run has none. `NOTES` has their texts, which
 * are generated from Python.
 */
export function privacyNotes(view: RunView): readonly string[] {
  if (view.protection === null) return [];
  const { helpers, min_users, terms, isFork } = view.protection;
  const hasRealClients = view.simulated === null;
  const outside = [...helpers.keys()].filter((name) => name !== OWN_HELPER);
  const notes: string[] = [];

  // First say who can read single updates. A simulation protects nothing, and with only its own helper the operator can
  // unmask them. Otherwise the operator gets only sums, on the assumption that the other users are real.
  if (!hasRealClients) notes.push(NOTES.simulated);
  else if (outside.length === 0) notes.push(NOTES.own);
  else {
    notes.push(NOTES.sums.replace('{helpers}', outside.join(' and ')).replace('{users}', String(min_users)));
    notes.push(NOTES.assumed);
    // Only an asynchronous run has a router for late updates. Its operator could give each user another model.
    const isAsynchronous = view.router !== null;
    if (isAsynchronous) notes.push(NOTES.asynchronous);
  }
  // If the server has the labels, the examples come from its own dataset, which masks cannot hide from it.
  if (hasRealClients && view.has.labels) notes.push(NOTES.dataset);

  // Then say what the noise promises: nothing if ε is too large, and nothing against an operator who can unmask.
  if (terms === null) return notes;
  if (terms.epsilon === null) return [...notes, NOTES.no_noise];
  // ε normally compares a user's update with an empty one. In a run with places, it compares the update with another
  // visitor's. Those two can be twice the clip norm apart.
  const sensitivity = view.has.places ? 2 : 1;
  if (epsilonOf(terms, sensitivity) > LARGEST_USEFUL_EPSILON) notes.push(NOTES.weak);
  else if (hasRealClients && outside.length === 0) notes.push(NOTES.own_epsilon);
  else if (hasRealClients) notes.push(view.has.places ? NOTES.visitor_epsilon : NOTES.epsilon);
  // Finally name what the reported ε leaves out: rounds without a model, and the run that this one continues.
  for (const round of uncountedRounds(view)) notes.push(NOTES.no_model.replace('{round}', String(round)));
  if (isFork) notes.push(NOTES.fork);
  return notes;
}

/**
 * Return the rounds of an ended run that have spent privacy which no reported ε includes. A helper has released its sum
 * of masks for them (`summed_at`), but the run ended before another model.
 */
function uncountedRounds(view: RunView): number[] {
  if (view.finished_at === null) return [];
  // A model's ε includes all failed rounds before it. `cost.rounds` lists the rounds with a model, in order.
  const lastWithModel = [...view.cost.rounds.keys()].at(-1) ?? 0;
  const summed = [...view.rounds.values()].filter(({ summed_at }) => summed_at.size > 0);
  return summed.map(({ round }) => round).filter((round) => round > lastWithModel);
}
