/**
 * Derives the state of a run from its events and from the live progress of its clients.
 *
 * `Playback` applies each event with `foldEvent`, and pages read the resulting `RunView`. Mirrors
 * fedbus/runs/views/run.py, whose field names it keeps. Both must produce the views in tests/vectors/run_views.json.
 *
 * A round is first requested (`started_at`), and then planned (`planned_at`), which assigns its tasks. Its `model` is
 * null until the new one is published.
 */
import { DEFAULT_KIND } from '../schemas/generated/constants';
import { type Halves, Progress, RUN_STATUSES, type Score, type Simulated } from '../schemas/generated/events';
import { DEFAULT_CRITERION } from '../schemas/generated/results';
import { BEFORE_START, contentsOf, hasUserPredictions, type RunContents } from './contents';
import { RunCost } from './cost';
import { AUTO, shownCriterion } from './criterion';
import type { DataOf, KnownEvent, RoundEvent } from './entry';
import { countLabels, type LabelCounts, noLabels } from './labels';
import { joinHelper, newProtection, type Protection } from './protection';
import { baseAgreement, foldRound, foldRoundProgress, newRoundView, type RoundView } from './round_view';
import { type Delivery, RoundRouter } from './router';
import { joinUser, newRealUser, type RealUser } from './site_joins';
import { VisitorsView } from './visitors';

export interface RunClient {
  readonly client: string;
  /** Empty until its first update. */
  engine: string;
  updates: number;
  /** Examples trained on in all updates, and the seconds in which the client predicted and trained for them. */
  trained_examples: number;
  predict_s: number;
  train_s: number;
  progress: Progress | null;
}

export interface RunView {
  readonly run: string;
  /** Stream sequence of the last applied event. */
  sequence: number;
  status: (typeof RUN_STATUSES)[number];
  /** Why the run has ended. */
  reason: string;
  /** The task type. */
  kind: string;
  has: RunContents;
  users: number;
  /** The number of rounds in the run's settings, however many of them have been planned so far. */
  rounds_planned: number;
  /** The criterion that selects the best round. */
  best_by: string;
  /** Whether `autoMerit` selects it instead. */
  is_auto: boolean;
  /** Whether that criterion can complete the run before its last round. */
  has_stop_rule: boolean;
  /** How the run was simulated, or null if real clients trained it. */
  simulated: Simulated | null;
  /** The name of the attack that some users simulate, or null if all are honest. */
  attack: string | null;
  /** Names of the hostile users. */
  attackers: ReadonlySet<string>;
  /** The times of the run's first event, of its latest one up to its end, and of that end. */
  started_at: string | null;
  last_at: string | null;
  finished_at: string | null;
  /** The score of the base model. */
  base: Score | null;
  base_halves: Halves | null;
  /** The users whose examples are labelled. */
  readonly labelled: Set<string>;
  /** A user's first labels count. */
  readonly label_counts: LabelCounts;
  /** The sites, by name. */
  readonly real_users: Map<string, RealUser>;
  /** By round, the sites whose scores are pooled in its evaluation. */
  readonly pooled: Map<number, readonly string[]>;
  readonly clients: Map<string, RunClient>;
  readonly rounds: Map<number, RoundView>;
  readonly cost: RunCost;
  /** Only in asynchronous runs: assigns updates to rounds. */
  router: RoundRouter | null;
  /** Null in a plain run. */
  protection: Protection | null;
  /** What the visitors of a website have reported, and which model they get. Null in a run without places. */
  visitors: VisitorsView | null;
}

export function newRunView(run: string): RunView {
  return {
    run,
    sequence: 0,
    status: 'waiting',
    reason: '',
    kind: DEFAULT_KIND,
    has: BEFORE_START,
    users: 0,
    rounds_planned: 0,
    best_by: DEFAULT_CRITERION,
    is_auto: false,
    has_stop_rule: false,
    simulated: null,
    attack: null,
    attackers: new Set(),
    started_at: null,
    last_at: null,
    finished_at: null,
    base: null,
    base_halves: null,
    labelled: new Set(),
    label_counts: noLabels(),
    real_users: new Map(),
    pooled: new Map(),
    clients: new Map(),
    rounds: new Map(),
    cost: new RunCost(),
    router: null,
    protection: null,
    visitors: null,
  };
}

/** Return the round that was planned last. */
export function currentRound(view: RunView): RoundView | null {
  return [...view.rounds.values()].filter(({ planned_at }) => planned_at !== null).at(-1) ?? null;
}

/**
 * Return the accuracy of each model on the users' own labelled examples, by round. Clients measure a model before they
 * train it, so its accuracy is known once the next round has closed. The last model of a run has none.
 */
export function ownAccuracyByRound({ has, rounds }: RunView): Map<number, number> {
  if (!has.classes) return new Map();
  const sorted = [...rounds.values()].sort((a, b) => a.round - b.round);
  return new Map(
    sorted.flatMap((round) => {
      const accuracyOfPreviousModel = baseAgreement(round);
      return accuracyOfPreviousModel === null ? [] : [[round.round - 1, accuracyOfPreviousModel] as const];
    }),
  );
}

/** Return true if the run measures the accuracy on the users' own examples. */
export const measuresOwn = (view: RunView): boolean =>
  view.has.classes && hasUserPredictions(view.has) && roundsNeeded(view) > 0;

/** Return the number of rounds that have a model. */
export const roundsDone = ({ rounds }: RunView): number =>
  [...rounds.values()].filter(({ model }) => model !== null).length;

/** Return the number of rounds that the run needs. A stop rule, a spent budget or convergence completes it early. */
export function roundsNeeded(view: RunView): number {
  const mayEndEarly = view.has_stop_rule || view.has.masks || !view.has.interim_models;
  if (!mayEndEarly || view.status !== 'completed') return view.rounds_planned;
  // A run with visitors goes on after a failed round, so it can have more rounds than models.
  if (view.has.places) return currentRound(view)?.round ?? 0;
  return roundsDone(view);
}

/**
 * Apply one event and return true if it changed the view. These events are ignored: any before `run.started`, events of
 * other runs or of rounds that the run does not have, repeated events, and unknown types. After `run.finished`, only
 * evaluations of the run's models count: a cancelled run may end before its last model is evaluated.
 */
export function foldEvent(view: RunView, event: KnownEvent, sequence: number, time: string): boolean {
  if (!isExpected(view, event) || sequence <= view.sequence) return false;
  view.sequence = sequence;
  if (view.finished_at === null) view.last_at = time;
  view.cost.fold(event, time);
  view.visitors?.fold(event);
  apply(view, event, sequence, time);
  if (view.finished_at === null) view.status = openStatus(view);
  return true;
}

/** Return the newest round that has a model or was dropped, or 0. */
export const endedRound = ({ rounds }: RunView): number =>
  Math.max(0, ...[...rounds.values()].flatMap(({ round, model, isDropped }) => (model || isDropped ? round : [])));

/** Return true if a round has ended, and the run waits for the request of the next. */
export function isBetweenRounds(view: RunView): boolean {
  if (!view.has.rounds_on_request || view.finished_at !== null) return false;
  const ended = endedRound(view);
  return ended > 0 && ended < view.rounds_planned && !view.rounds.has(ended + 1);
}

/** Return the status of a run that has not ended. `waiting` means that it lacks only the request of a round. */
function openStatus(view: RunView): RunView['status'] {
  const { status, has, labelled, users, rounds } = view;
  if (isBetweenRounds(view)) return 'waiting';
  if (status === 'running') return status;
  const isPlanned = [...rounds.values()].some(({ planned_at }) => planned_at !== null);
  if (has.labels && labelled.size < users && !isPlanned) return 'labelling';
  return rounds.size > 0 ? 'running' : 'waiting';
}

function apply(view: RunView, event: KnownEvent, sequence: number, time: string): void {
  switch (event.type) {
    case 'fedbus.run.started':
      applyStart(view, event.data, time);
      break;
    case 'fedbus.helper.joined':
      joinHelper(view.protection, event.data);
      break;
    case 'fedbus.run.finished':
      Object.assign(view, { status: event.data.status, reason: event.data.reason, finished_at: time });
      break;
    case 'fedbus.images.labelled': {
      // If round 1 was requested but is not planned yet, it is waiting for these labels.
      const first = view.rounds.get(1);
      if (first?.planned_at === null) first.labelled_at = time;
      if (!view.labelled.has(event.data.user)) countLabels(view.label_counts, event.data);
      view.labelled.add(event.data.user);
      break;
    }
    case 'fedbus.user.joined': {
      // Only sites announce themselves, and only they evaluate models (`user.evaluated`).
      const user = view.real_users.get(event.data.user);
      if (user !== undefined) joinUser(user, event.data, view.has.side_by_side);
      break;
    }
    case 'fedbus.run.deleted':
      // Only a finished run can be deleted, and its view does not record that.
      break;
    case 'fedbus.site.withdrawn':
      // The operator has erased what this site sent. Models and pooled scores stay.
      view.real_users.get(event.data.user)!.withdrawn = true;
      break;
    case 'fedbus.user.evaluated':
      view.real_users.get(event.data.user)?.evaluations.set(event.data.round, event.data);
      break;
    case 'fedbus.model.evaluated':
      if (event.data.users.length > 0) view.pooled.set(event.data.round, event.data.users);
      // Sites (`users`) and custom training code (`by_code`) may not report the run's criterion. The evaluation then
      // names the loss as the criterion that decides instead.
      if (event.data.users.length > 0 || event.data.by_code) setCriterion(view, event.data.best_by);
      // Every evaluation repeats the score of the base model. That of round 0 is about this model alone.
      if (view.base === null && !view.has.side_by_side) {
        view.base = event.data.base;
        view.base_halves = event.data.base_halves;
      }
      if (event.data.round > 0) foldRound(roundOf(view, event.data.round), event, sequence, time);
      break;
    default:
      applyToRound(view, event, sequence, time);
  }
}

function setCriterion(view: RunView, best_by: string): void {
  view.best_by = shownCriterion(best_by);
  view.is_auto = best_by === AUTO;
}

function applyStart(view: RunView, started: DataOf<'fedbus.run.started'>, time: string): void {
  const { users, config, simulated, attackers } = started;
  Object.assign(view, { users, simulated, rounds_planned: config.rounds, kind: config.kind, started_at: time });
  setCriterion(view, config.best_by);
  // The run can stop after some rounds without improvement, or at a target score.
  view.has_stop_rule = config.stop_after !== null || config.stop_at !== null;
  view.attack = config.attack?.kind ?? null;
  view.attackers = new Set(attackers);
  if (config.asynchronous) view.router = new RoundRouter(config.rounds, config.asynchronous.max_staleness);
  view.has = contentsOf(started);
  if (view.has.places) view.visitors = new VisitorsView(started, view.has);
  for (const user of config.sites) view.real_users.set(user, newRealUser(user));
  view.protection = newProtection(started);
}

/** Apply live progress, unless its task is already done. Throws CheckError if it is malformed. */
export function foldProgress(view: RunView, body: unknown): void {
  const progress = Progress(body, 'progress');
  const round = view.rounds.get(progress.round);
  if (progress.run !== view.run || view.finished_at !== null || round === undefined) return;
  if (foldRoundProgress(round, progress)) clientOf(view, progress.client).progress = progress;
}

/** Return whether an event fits the run's state, by the rules that `foldEvent` lists. */
function isExpected(view: RunView, { type, data }: KnownEvent): boolean {
  if (data.run !== view.run) return false;
  // A site is withdrawn after the run has finished, so this event is exempt from the rule below.
  if (type === 'fedbus.site.withdrawn') return view.real_users.has(data.user);
  const isEvaluation = type === 'fedbus.model.evaluated' || type === 'fedbus.user.evaluated';
  if (view.finished_at !== null) {
    if (!isEvaluation) return false;
    return data.round === 0 || (view.rounds.get(data.round)?.model ?? null) !== null;
  }
  if (type === 'fedbus.run.started') return view.started_at === null;
  if (view.started_at === null) return false;
  if (!('round' in data)) return true;
  // Round 0 stands for the base model, which is only evaluated.
  const firstRound = isEvaluation ? 0 : 1;
  return data.round >= firstRound && data.round <= view.rounds_planned;
}

/** Return the round with this number, and create it on first use. */
function roundOf(view: RunView, number: number): RoundView {
  // In an asynchronous run, each round but the last leaves its late updates to the next one.
  const leavesLate = view.router !== null && number < view.rounds_planned;
  const round = view.rounds.get(number) ?? newRoundView(number, leavesLate, view.attackers, view.has);
  view.rounds.set(number, round);
  return round;
}

function clientOf(view: RunView, name: string): RunClient {
  const client: RunClient = view.clients.get(name) ?? {
    client: name,
    engine: '',
    updates: 0,
    trained_examples: 0,
    predict_s: 0,
    train_s: 0,
    progress: null,
  };
  view.clients.set(name, client);
  return client;
}

/** Apply an event to the round that receives it. A late update keeps the time at which its task was assigned. */
function deliver(view: RunView, { round: number, event, sequence, time }: Delivery): void {
  const round = roundOf(view, number);
  foldRound(round, event, sequence, time);
  if (event.type !== 'fedbus.update.submitted') return;
  const { user, round: assignedIn } = event.data;
  // Stop unless the round has recorded this very event as the user's update.
  if (round.sequences.get(user) !== sequence) return;
  const task = round.tasks.get(user)!;
  if (task.staleness > 0) task.assigned_at = view.rounds.get(assignedIn)?.tasks.get(user)?.assigned_at ?? null;
}

/** Apply an event to its round, or to those that the router of an asynchronous run chooses. Then update the clients. */
function applyToRound(view: RunView, event: RoundEvent, sequence: number, time: string): void {
  const toOwnRound = { round: event.data.round, event, sequence, time };
  const deliveries = view.router?.deliveries(event, sequence, time) ?? [toOwnRound];
  for (const delivery of deliveries) deliver(view, delivery);
  switch (event.type) {
    case 'fedbus.update.submitted': {
      const { client: name, engine, metrics } = event.data;
      const client = clientOf(view, name);
      client.engine = engine;
      client.updates += 1;
      client.trained_examples += metrics.trained_images;
      client.predict_s += metrics.predict_s;
      client.train_s += metrics.train_s;
      break;
    }
    case 'fedbus.model.published':
    case 'fedbus.round.failed': {
      const next = view.rounds.get(event.data.round + 1);
      // The next round was requested in advance and only starts now.
      if (next !== undefined && next.started_at !== null && next.planned_at === null) next.started_at = time;
      for (const client of view.clients.values()) client.progress = null;
      break;
    }
  }
}
