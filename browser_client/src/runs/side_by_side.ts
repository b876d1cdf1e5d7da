/**
 * Gathers what the sites of a run with a teacher have measured of one model, beside the teacher and their own models.
 * Mirrors fedbus/runs/views/side_by_side.py.
 */
import type { PooledSideBySide, SideBySide } from '../schemas/generated/events';
import type { RunView } from './run_view';

export interface SideBySideResult {
  readonly round: number;
  /** A sum for each measure, once all sites have answered. */
  readonly pooled: readonly PooledSideBySide[];
  readonly sites: ReadonlyMap<string, SideBySide>;
}

/** Return the scores of a round's model, by default of the newest one. Return null without such a model. */
export function sideBySideOf(view: RunView, number?: number): SideBySideResult | null {
  const withModel = [...view.rounds.values()].filter(({ model }) => model !== null).map(({ round }) => round);
  const round = number ?? Math.max(0, ...withModel);
  if (!withModel.includes(round)) return null;
  const sites = new Map<string, SideBySide>();
  for (const { user, evaluations } of view.real_users.values()) {
    const counts = evaluations.get(round)?.side_by_side;
    if (counts) sites.set(user, counts);
  }
  return { round, pooled: view.rounds.get(round)!.evaluation?.side_by_side ?? [], sites };
}
