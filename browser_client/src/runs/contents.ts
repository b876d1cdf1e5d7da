/**
 * Says what a run has, so that pages need not know the kinds of runs. Mirrors agents/core/views/contents.py.
 * `TaskTraits` in agents/core/learning/task_types describes the traits.
 */
import { DEFAULT_KIND } from '../schemas/generated/constants';
import { CLASSIFIER_TRAITS, TRAITS } from '../schemas/generated/measures';
import type { DataOf } from './entry';

export type TaskTraits = Readonly<typeof CLASSIFIER_TRAITS>;

/** Return the traits of a task type. One of a later version counts as a classifier. */
export const traitsOf = (kind: string): TaskTraits =>
  Object.hasOwn(TRAITS, kind) ? TRAITS[kind as keyof typeof TRAITS] : CLASSIFIER_TRAITS;

/** What a view assumes until it has `run.started`. */
export const BEFORE_START = {
  ...traitsOf(DEFAULT_KIND),
  /** The server has the labels of the users' examples. */
  labels: true,
  /** The server has held-out examples. */
  held_out: true,
  /** Clients predict their examples before they train. A simulation can skip that. */
  predictions: true,
  /** Each update reports its predictions, losses, counts and times. A masked update does not. */
  user_figures: true,
  /** Rounds spend a privacy budget, and report noisy means over their users. */
  budget: false,
  /** The names of the helpers that must answer in each round. */
  helpers: [] as readonly string[],
  /** Evaluations measure the backdoor of an attack. */
  backdoor: false,
  /** Rounds have places, which wait for visitors as long as it takes. */
  visitors: false,
  /** The model comes from sums. The run ends when it has converged, and only its last model counts. */
  fit: false,
  /** The run is a fit or has class sums. It has no training steps and no clipping. */
  sums: false,
};
export type RunContents = Readonly<typeof BEFORE_START>;

/** Return what the run with this start has. */
export const contentsOf = ({ config, simulated }: DataOf<'fedbus.run.started'>): RunContents => ({
  ...BEFORE_START,
  ...traitsOf(config.kind),
  predictions: simulated?.has_predictions ?? true,
  ...(config.sites.length > 0 && { labels: false, held_out: false, predictions: false }),
  ...(config.visitors && { labels: false, held_out: config.visitors.has_held_out, predictions: false, visitors: true }),
  ...(config.protection && { user_figures: false, budget: true, helpers: config.protection.helpers }),
  backdoor: config.attack?.kind === 'backdoor',
  fit: config.fit !== null,
  sums: config.fit !== null || config.strategy === 'class-sums',
});

/** Return true if an evaluation follows each model. */
export const hasEvaluations = (has: RunContents): boolean => has.held_out || !has.visitors;

/** Return true if the server learns what the model predicts for each user's examples. */
export const hasUserPredictions = (has: RunContents): boolean => has.predictions && has.user_figures;
