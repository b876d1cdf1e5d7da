/** Collects the contents of a fit's report from the events of its run. */
import { estimatesFromAllRows } from '../../runs/contents';
import type { Playback } from '../../runs/playback';
import { leftOutOf, problemOf } from '../../runs/real_users';
import type { RealUser } from '../../runs/site_joins';
import { MIN_COUNT, type ModelEvaluated, type UserEvaluated } from '../../schemas/generated/events';
import type { Ref } from '../../schemas/generated/protocol';
import type { FitResult } from '../../schemas/generated/results';
import { warnsOfRules } from './notes';

export interface PaperSite {
  readonly name: string;
  /** Its scores for the final model. */
  readonly evaluation: UserEvaluated | undefined;
  /** Why it has no part in the fit, or no score. Empty for most sites. */
  readonly remark: string;
  /** Whether its rules may count a rare value as a frequent one. */
  readonly mergesValues: boolean;
}

export interface Paper {
  readonly result: FitResult;
  /** Whether the estimates also use the rows that sites hold out for scoring, as those of a linear model do. */
  readonly usesAllRows: boolean;
  /** Whether the run is protected, so that the server has seen only the total of all sites' sums. */
  readonly isMasked: boolean;
  /** Whether the rows are at sites, even if the reader sees none of these. */
  readonly isAtSites: boolean;
  /** The sites that the reader may see. A simulation with prepared data has none. */
  readonly sites: readonly PaperSite[];
  /** The largest minimum of rows among the sites, or 1 without sites. */
  readonly minimum: number;
  /** The pooled scores of the final model, once they are known. */
  readonly evaluation: ModelEvaluated | undefined;
}

/** Return the reference to the stored `FitResult`, or null until the fit has converged. */
export const resultRef = (playback: Playback): Ref | null =>
  playback.latestData('fedbus.model.published')?.fit?.result ?? null;

/**
 * Return the sites of a run. The report that a site makes for itself passes its name as `only`, because a site has no
 * information about the others.
 */
export const visibleSites = ({ view }: Playback, only: string | undefined): RealUser[] =>
  [...view.real_users.values()].filter(({ user }) => only === undefined || user === only);

/** Collect the report of a converged fit. `result` is the object that `resultRef` refers to. */
export function paperOf(playback: Playback, result: FitResult, only: string | undefined): Paper {
  const { round } = playback.latestData('fedbus.model.published')!;
  const usesAllRows = estimatesFromAllRows(playback.latestData('fedbus.run.started')!);
  const sites = visibleSites(playback, only);
  const isAtSites = playback.view.real_users.size > 0;
  const minima = sites.map(({ joined }) => joined?.fit?.min_count ?? MIN_COUNT);
  // A viewer sees no site, and so not its minimum.
  if (isAtSites && sites.length === 0) minima.push(MIN_COUNT);
  return {
    result,
    usesAllRows,
    isAtSites,
    isMasked: playback.view.has.masks,
    sites: sites.map((site) => siteAfter(round, site, result)),
    minimum: Math.max(1, ...minima),
    evaluation: playback.latestData('fedbus.model.evaluated', round),
  };
}

/** Describe a site after the final round. */
function siteAfter(round: number, { user, joined, evaluations }: RealUser, result: FitResult): PaperSite {
  const evaluation = evaluations.get(round);
  // A site with too few rows, or too few with the outcome (cases), sends no sums, and so stays out of the fit.
  const abstains = joined?.doubts.some((doubt) => ['few_rows', 'few_cases', 'few_persons'].includes(doubt));
  const remarks = [abstains && 'it sent no sums', problemOf(joined) || problemOf(evaluation), leftOutOf(evaluation)];
  return { name: user, evaluation, remark: remarks.filter(Boolean).join('; '), mergesValues: warnsOfRules(result) };
}
