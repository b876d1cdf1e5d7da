/** The words that differ between kinds of runs. The defaults describe simulated users. */
import type { ListedContents } from '../runs/contents';
import type { DataOf } from '../runs/entry';
import { processedLabel } from '../runs/processed_examples';
import { countedUpdates, type RoundView } from '../runs/round_view';
import type { RunView } from '../runs/run_view';
import { quantity } from './format';
import { roundName } from './run_texts';

type Started = DataOf<'fedbus.run.started'>;

const OF_USERS = {
  /** What the page of a run calls a round. */
  round: 'round',
  /** Name the status of a run in its chip. */
  status: (status: string) => status,
  /** Who does a task, for the middle of a sentence. */
  worker: 'a client',
  /** What the size of a user's data is counted in. */
  examples: 'training examples',
  /** The state of a round that accepts updates. */
  openRound: 'training',
  /** What a site does while a round waits for it. */
  siteAtWork: 'training',
  /** The setting `deadline_s`, in a sentence and as the label of a field. */
  deadline: 'a deadline',
  deadlineLabel: 'Deadline',
  /** Explains the number of sites that have scored a round. */
  scoredAtHint: 'Only rounds with the same sites as the newest one compete for the best',
  /** Say who takes part, in the list of runs. */
  participants: (users: number) => quantity(users, 'users'),
  /** Complete the sentence "It learns from the data of …". */
  learnsFrom: (users: number) => quantity(users, 'users'),
  /** Say whose the examples are, after a noun such as "Images". */
  whose: (users: number) => `of ${quantity(users, 'users')}`,
  /** Summarise the event that starts the run. */
  outline: ({ users, config }: Started) => `${quantity(users, 'users')}, ${quantity(config.rounds, 'rounds')}`,
  /** Say what the run does while a round accepts updates. */
  collecting(round: RoundView, view: RunView) {
    const limit = view.has_stop_rule ? 'at most ' : '';
    return `training in round ${round.round} of ${limit}${view.rounds_planned}`;
  },
  /** Label the number of examples that updates report. */
  processed: processedLabel,
  /** Return the heading above the score of a round's model. */
  modelTitle: (round: number) => (round === 0 ? 'The model before training' : `The model after round ${round}`),
  /** Name a trained model beside its alternatives. */
  trainedModel: (round: number) => `round ${round}`,
  /** Name the best model in a comparison of runs. */
  bestModel: roundName,
  /** Label the button that downloads a model. */
  modelFile: (round: number, isOnnx: boolean) => `Model of round ${round}${isOnnx ? ' (ONNX)' : ''}`,
  /** Say what `fedbus model export` writes for the round of the run's result. */
  exported: (round: number) => (round === 0 ? 'base model' : `run's result, the model of round ${round}`),
};
export type Wording = Readonly<typeof OF_USERS>;

const OF_SITES: Wording = {
  ...OF_USERS,
  worker: 'the site',
  // For sites, the deadline limits how long one may be absent before the round goes on without it.
  deadline: 'a longest absence',
  deadlineLabel: 'Absence after which a site is excused',
  participants: (users) => quantity(users, 'sites'),
  whose: (users) => `that stay at ${quantity(users, 'sites')}`,
  processed: () => 'training examples',
  trainedModel: () => 'together',
};

/** Owners of unlabelled photos make a model each time they send, so their page counts models instead of rounds. */
const OF_OWNERS: Wording = {
  ...OF_SITES,
  round: 'model',
  // "End the run" cancels it, and such a run has no other regular end.
  status: (status) => (status === 'cancelled' ? 'ended' : status),
  whose: (users) => `that stay with ${quantity(users, 'owners')}`,
  modelFile: (round) => `Model ${round} (ONNX)`,
  exported: (round) => `files of model ${round}`,
};

/** With visitors, the run's number of `users` is that of the places in each round. */
const OF_VISITORS: Wording = {
  ...OF_USERS,
  worker: 'a visitor',
  openRound: 'waiting for visitors',
  deadline: 'a longest absence',
  participants: (places) => `${quantity(places, 'visitors')} a round`,
  learnsFrom: () => 'visitors',
  whose: () => 'that visitors keep',
  outline: ({ users }) => `rounds of ${quantity(users, 'visitors')}`,
  collecting: (round) =>
    `learning from visitors: round ${round.round} has ${countedUpdates(round)} of ${quantity(round.users, 'updates')}`,
  exported: () => 'model that pages get',
};

/** These apply to a fit with simulated users as well as to one at sites. */
const OF_FITS: Partial<Wording> = {
  examples: 'rows',
  scoredAtHint: 'Sites in the pooled score',
  outline: ({ users, config }) => `${quantity(users, 'users')}, ${config.fit} model`,
  collecting: ({ round }) => `collecting the sums of round ${round}`,
  processed: () => 'rows',
  modelTitle: () => 'The fitted model',
  trainedModel: () => 'together',
  bestModel: () => 'last model',
  modelFile: () => 'Model (ONNX)',
  exported: () => 'model and its coefficients',
};

const OF_STUDIES: Wording = {
  ...OF_SITES,
  ...OF_FITS,
  openRound: 'collecting sums',
  siteAtWork: 'computing sums',
  outline: ({ users }) => `${quantity(users, 'sites')}, an analysis plan`,
};

/**
 * Choose the words for a run by its capabilities. Only a run with visitors has `places`. Among the others, the server
 * has the `labels` of simulated users but not those of sites. Only a fit has `coefficients`.
 */
export function wordingOf(has: ListedContents): Wording {
  if (has.study) return OF_STUDIES;
  if (has.places) return OF_VISITORS;
  if (has.rounds_on_request) return OF_OWNERS;
  const wording = has.labels ? OF_USERS : OF_SITES;
  return has.coefficients ? { ...wording, ...OF_FITS } : wording;
}
