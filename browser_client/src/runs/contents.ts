/**
 * Says what a run has, so that pages need not know the kinds of runs.
 *
 * A run learns from simulated users whose examples are on the server, from sites (institutions that keep their data),
 * or from the visitors of a website. Its model is trained in gradient steps or solved from sums, as in a fit of a
 * regression model. This module turns those kinds into the capabilities that pages ask for as `view.has`. Words that
 * differ by kind are in dashboard/wording.ts.
 *
 * Mirrors agents/core/views/contents.py.
 */
import { DEFAULT_KIND } from '../schemas/generated/constants';
import type { RunLine } from '../schemas/generated/gateway';
import { CLASSIFIER_TRAITS, TRAITS } from '../schemas/generated/measures';
import type { DataOf } from './entry';

/** What follows from the task type, such as classes. `TaskTraits` in agents/core/learning/task_types describes it. */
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
  /**
   * A round's tasks are places that anybody may take. The client tells who took part, and `task.user` does not. Free
   * places are normal, and the run can go on after a failed round.
   */
  places: false,
  /** Rounds take a foreseeable time, so durations, deadlines and the time left mean something. */
  pace: true,
  /** The run gives one model to web pages while it goes on. It can hold models back, and its owner can undo rounds. */
  shared_model: false,
  /**
   * Each round's model is a result that is worth scoring and comparing. Otherwise only the last model counts, and the
   * number of rounds is only an upper limit.
   */
  interim_models: true,
  /** The result is a table of estimates, which come from sums over rows. */
  coefficients: false,
  /** Clients take gradient steps, so there are a learning rate, norms of updates, and clipping. */
  training_steps: true,
};
export type RunContents = Readonly<typeof BEFORE_START>;

const AT_SITES = { labels: false, held_out: false, predictions: false };
const WITH_VISITORS = { labels: false, predictions: false, places: true, pace: false, shared_model: true };
const OF_FITS = { interim_models: false, coefficients: true, training_steps: false };

/** Return what the run with this start has. */
export function contentsOf({ config, simulated }: DataOf<'fedbus.run.started'>): RunContents {
  const has = {
    ...BEFORE_START,
    ...traitsOf(config.kind),
    predictions: simulated?.has_predictions ?? true,
    backdoor: config.attack?.kind === 'backdoor',
    training_steps: config.strategy !== 'class-sums',
  };
  if (config.sites.length > 0) Object.assign(has, AT_SITES);
  if (config.visitors) Object.assign(has, WITH_VISITORS, { held_out: config.visitors.has_held_out });
  if (config.fit !== null) Object.assign(has, OF_FITS);
  if (config.protection) Object.assign(has, { user_figures: false, budget: true, helpers: config.protection.helpers });
  return has;
}

/** The part of a run's contents that the gateway's list of runs reveals. */
export type ListedContents = Pick<RunContents, 'labels' | 'places' | 'interim_models' | 'coefficients'>;

/** Return what a listed run has, without loading its events. */
export function listedContents(line: RunLine): ListedContents {
  const has = { ...BEFORE_START };
  if (line.is_at_sites) Object.assign(has, AT_SITES);
  if (line.has_visitors) Object.assign(has, WITH_VISITORS);
  if (line.is_fit) Object.assign(has, OF_FITS);
  return has;
}

/** Return true if the run's estimates also rest on the rows that sites hold out. */
export const estimatesFromAllRows = ({ config }: DataOf<'fedbus.run.started'>): boolean => config.fit === 'linear';

/** Return true if an evaluation follows each model. */
export const hasEvaluations = (has: RunContents): boolean => has.held_out || !has.places;

/** Return true if the rounds compete for the run's result. Otherwise the last model or the shared one is the result. */
export const hasBestRound = (has: RunContents): boolean => has.interim_models && !has.shared_model;

/** Return true if the dashboard's form can start another run with the same data and settings. */
export const hasForm = (has: RunContents): boolean => has.labels && !has.coefficients;

/** Return true if the server learns what the model predicts for each user's examples. */
export const hasUserPredictions = (has: RunContents): boolean => has.predictions && has.user_figures;
