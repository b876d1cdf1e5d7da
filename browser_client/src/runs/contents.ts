/**
 * Describes a run by flags, such as whether it has held-out examples, so that pages need not know the kinds of runs.
 * Mirrors agents/core/views/contents.py.
 */
import { DEFAULT_KIND } from '../schemas/generated/constants';
import type { RunLine } from '../schemas/generated/gateway';
import { CLASSIFIER_TRAITS, TRAITS } from '../schemas/generated/measures';
import type { DataOf } from './entry';

/** What follows from the task type, such as classes. `TaskTraits` in agents/core/learning/task_types describes it. */
export type TaskTraits = Readonly<typeof CLASSIFIER_TRAITS>;

/** Return the traits of a task type. One that `TRAITS` does not list is a classifier. */
export const traitsOf = (kind: string): TaskTraits =>
  Object.hasOwn(TRAITS, kind) ? TRAITS[kind as keyof typeof TRAITS] : CLASSIFIER_TRAITS;

/** All flags, with their values for a plain run of simulated users. A view assumes them until it has `run.started`. */
export const BEFORE_START = {
  ...traitsOf(DEFAULT_KIND),
  /** The server has the labels of the users' examples. */
  labels: true,
  /** Another model has chosen these labels, so a prediction agrees or differs, and is not right or wrong. */
  labeller: false,
  /** Despite a labeller, the held-out photos have their true classes. */
  true_classes: false,
  /** A labeller teaches a new head, so the predictions of the base model mean nothing. */
  untrained_base: false,
  /** The server has held-out examples. */
  held_out: true,
  /** Clients predict their examples before they train. A simulation can skip that. */
  predictions: true,
  /** Each update reports its predictions, losses, counts and times. With secure aggregation, it does not. */
  user_figures: true,
  /** The server gets only the sum of each round, with or without noise. */
  masks: false,
  /** The names of a protected run's helpers. */
  helpers: [] as readonly string[],
  /** Evaluations measure the backdoor of an attack. */
  backdoor: false,
  /**
   * A round's tasks are places. `task.user` then names the place, and `task.client` the visitor. Unfilled places are
   * normal, and the run can go on after a failed round.
   */
  places: false,
  /** Rounds take a foreseeable time, so durations, deadlines and the time left mean something. */
  pace: true,
  /**
   * Websites use the run's model while it goes on. The run can withhold a worse model, and the operator can undo
   * rounds.
   */
  shared_model: false,
  /**
   * Each round's model is a result that is worth scoring and comparing. Otherwise only the last model counts, and the
   * number of rounds is only an upper limit.
   */
  interim_models: true,
  /**
   * After each model, the run waits until an operator requests the next round. The newest model is always the result,
   * because it has the newest labels.
   */
  rounds_on_request: false,
  /** The result is a table of estimates, which come from sums over rows. */
  coefficients: false,
  /** The result is a paper with all analyses of a plan. There is no model to score or to export. */
  study: false,
  /**
   * Sites score each model beside a teacher and their own models, on labels that change. So an evaluation has no single
   * score, and rounds cannot be compared.
   */
  side_by_side: false,
  /** Clients take gradient steps, so there are a learning rate, norms of updates, and clipping. */
  training_steps: true,
};
export type RunContents = Readonly<typeof BEFORE_START>;

// Each kind of run overrides some of the defaults.
const AT_SITES = { labels: false, held_out: false, predictions: false };
const WITH_VISITORS = { labels: false, predictions: false, places: true, pace: false, shared_model: true };
const OF_FITS = { interim_models: false, coefficients: true, training_steps: false };

/** Return the flags of a run, from the settings in its first event. */
export function contentsOf({
  config,
  simulated,
  true_classes,
  forked_from,
  new_head,
}: DataOf<'fedbus.run.started'>): RunContents {
  const has = {
    ...BEFORE_START,
    ...traitsOf(config.kind),
    true_classes,
    predictions: simulated?.has_predictions ?? true,
    study: config.fit === 'plan',
    backdoor: config.attack?.kind === 'backdoor',
    training_steps: config.strategy !== 'class-sums',
  };
  if (config.sites.length > 0) Object.assign(has, AT_SITES);
  if (config.visitors) Object.assign(has, WITH_VISITORS, { held_out: config.visitors.has_held_out });
  if (config.fit !== null) Object.assign(has, OF_FITS);
  if (config.protection) Object.assign(has, { user_figures: false, masks: true, helpers: config.protection.helpers });
  has.rounds_on_request = config.sites.length > 0 && config.labelling.provider === 'model';
  has.side_by_side = has.rounds_on_request;
  has.labeller = has.labels && config.labelling.provider !== 'truth';
  // Class sums start from a new head, unless they continue another run.
  const hasNewHead = new_head || (config.strategy === 'class-sums' && forked_from === null);
  has.untrained_base = has.labeller && hasNewHead;
  return has;
}

/** Return true if the model of this round is an untrained head. Pages leave out its scores and predictions. */
export const onlyGuesses = (has: RunContents, round: number): boolean => has.untrained_base && round === 0;

/** The part of a run's contents that the gateway's list of runs reveals. */
export type ListedContents = Pick<
  RunContents,
  'labels' | 'places' | 'interim_models' | 'rounds_on_request' | 'coefficients' | 'study'
>;

/** Return what a listed run has, without loading its events. */
export function listedContents(line: RunLine): ListedContents {
  const has = { ...BEFORE_START, study: line.kind === 'study', rounds_on_request: line.has_rounds_on_request };
  if (line.is_at_sites) Object.assign(has, AT_SITES);
  if (line.has_visitors) Object.assign(has, WITH_VISITORS);
  if (line.is_fit) Object.assign(has, OF_FITS);
  return has;
}

/** Return true if the coefficients also use the rows that sites hold out for scoring, as only a linear fit's do. */
export const estimatesFromAllRows = ({ config }: DataOf<'fedbus.run.started'>): boolean => config.fit === 'linear';

/** Return true if each model is evaluated, by the server or by sites. Visitors do not evaluate models. */
export const hasEvaluations = (has: RunContents): boolean => !has.study && (has.held_out || !has.places);

/** Return true if the rounds compete for the run's result. Otherwise the last model or the shared one is the result. */
export const hasBestRound = (has: RunContents): boolean =>
  has.interim_models && !has.shared_model && !has.rounds_on_request;

/** Return true if the dashboard's form can start another run with the same data and settings. */
export const hasForm = (has: RunContents): boolean => has.labels && !has.coefficients;

/** Return true if the server learns what the model predicts for each user's examples. */
export const hasUserPredictions = (has: RunContents): boolean => has.predictions && has.user_figures;
