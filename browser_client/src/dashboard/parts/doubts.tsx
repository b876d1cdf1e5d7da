/**
 * Warns above a run's figures if they may mean little: the model is no better than a guess, the checks of the data have
 * found something, or a site has doubts about its data. Mirrors agents/core/views/doubts.py.
 */
import type { JSX } from 'preact';
import type { ScoredRound } from '../../runs/best';
import { measuredClasses } from '../../runs/class_measures';
import { estimatesFromAllRows } from '../../runs/contents';
import type { ClassResults } from '../../runs/details';
import { shownModel } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { doubtsOfUsers } from '../../runs/site_joins';
import { sum } from '../../runs/statistics';
import { BETTER_RECALL, GUESSED_AUC, USEFUL_AUC } from '../../schemas/generated/results';
import { percent, shortList } from '../format';
import { metricIn } from '../metric';
import type { OpenRun } from '../model';
import { runStartOf } from '../run_objects';
import { Warning } from './elements';

export function Doubts({ run, details }: { run: OpenRun; details: ClassResults | null }): JSX.Element[] {
  const { view } = run.playback;
  const started = run.playback.latestData('fedbus.run.started');
  // Estimates are right even if their inputs predict nothing, as in a trial of a useless drug.
  const ofModel = started && estimatesFromAllRows(started) ? [] : doubtsOfModel(view, details);
  const findings = runStartOf(run)?.findings ?? [];
  const ofSites = doubtsOfUsers(view.real_users.values());
  // Before that, a class may still get its first label.
  const hasLearnedHead = view.has.untrained_base && view.status === 'completed';
  const ofClasses = hasLearnedHead && details ? doubtsOfClasses(details.classes, givenLabels(run)) : [];
  return [...ofModel, ...findings, ...ofClasses, ...ofSites].map((text) => <Warning key={text} text={text} />);
}

function givenLabels(run: OpenRun): Set<number | null> {
  const { entries } = run.playback;
  return new Set(entries.flatMap(({ event }) => (event?.type === 'fedbus.images.labelled' ? event.data.labels : [])));
}

/** Return a sentence if a new head has classes that are not among the labels of the users' photos. */
export function doubtsOfClasses(classes: readonly string[], labels: ReadonlySet<number | null>): string[] {
  const unused = classes.filter((_, index) => !labels.has(index));
  if (unused.length === 0) return [];
  const advice = 'add such photos, or describe the classes';
  return [`the model has not learned ${shortList(unused)}, which the labeller found in no user's photo; ${advice}`];
}

/** Return a sentence if the run has ended with a model that is no better than a guess. */
function doubtsOfModel(view: RunView, details: ClassResults | null): string[] {
  const last = shownModel(view);
  // The rounds of a fit are only iterations of its solver, so a fit has a result only if it has completed.
  const hasResult = view.has.interim_models ? view.finished_at !== null : view.status === 'completed';
  if (!hasResult || last === undefined || last.round === 0) return [];
  // Judge a regression (`coefficients`) by its AUC first. For a rare outcome, its probabilities can be useful although
  // they never exceed one half, so that its accuracy equals that of a guess.
  if (view.has.coefficients && (last.score.auc ?? 0) > GUESSED_AUC) return [];
  const guess = unbeatenGuess(last.score, details, metricIn(view).name);
  return guess === '' ? [] : [`the model of round ${last.round} is no better than always guessing ${guess}`];
}

/** Describe the constant prediction that does as well as the model. Returns an empty text if the model beats it. */
export function unbeatenGuess(score: ScoredRound['score'], details: ClassResults | null, measure = 'accuracy'): string {
  const estimatesQuantity = score.mean_absolute_error !== null;
  // For a model that estimates a number, `accuracy` holds R², which is 0 for always guessing the mean.
  if (estimatesQuantity) return score.accuracy! > 0 ? '' : 'the mean of the held-out examples';
  const classes = details === null ? [] : measuredClasses(details, 'updated');
  if (classes.length < 2) return '';

  const sizes = classes.map(({ examples }) => examples);
  const total = sum(sizes);
  const correct = sum(classes.map(({ index }) => details!.updated.confusion[index]![index] ?? 0));
  const correctByGuess = Math.max(...sizes);
  // The model must beat the guess by more than chance: by one standard deviation of the guess's binomial count.
  const standardDeviation = Math.sqrt(correctByGuess * (1 - correctByGuess / total));
  if (correct > correctByGuess + standardDeviation) return '';
  // The recalls of a constant prediction add up to 1. A model with a clearly higher sum finds rare classes, which is
  // useful whatever its accuracy is.
  const recalls = sum(classes.map(({ recall }) => recall!));
  if (recalls > BETTER_RECALL) return '';

  const accuracyOf = (count: number): string => percent(count / total, 1);
  let text = `the most frequent class: ${measure} ${accuracyOf(correct)} against ${accuracyOf(correctByGuess)}`;
  if (correct > correctByGuess) text += ', which is within chance';
  // A high AUC means that the probabilities tell the classes apart, even if the largest class always wins.
  const auc = score.auc ?? 0;
  if (auc >= USEFUL_AUC) text += `; only its probabilities are better (AUC ${auc.toFixed(3)})`;
  return text;
}
