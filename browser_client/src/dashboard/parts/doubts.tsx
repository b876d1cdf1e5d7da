/**
 * Warns above a run's figures if they may mean little: the model is no better than a guess, its labels hold it back, the
 * checks of the data have found something, or a site has doubts about its data. Mirrors fedbus/runs/views/doubts.py.
 */
import type { JSX } from 'preact';
import type { ScoredRound } from '../../runs/best';
import { measuredClasses } from '../../runs/class_measures';
import { comparisonOf } from '../../runs/comparison';
import { estimatesFromAllRows } from '../../runs/contents';
import type { ClassResults } from '../../runs/details';
import { shownModel } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { doubtsOfUsers } from '../../runs/site_joins';
import { sum } from '../../runs/statistics';
import { BETTER_RECALL, GUESSED_AUC, USEFUL_AUC } from '../../schemas/generated/results';
import { ACCURACY, AUC, metricIn, scoreText } from '../metric';
import type { OpenRun } from '../model';
import { labelDoubts } from '../run/label_doubts';
import { runStartOf } from '../run_objects';
import { Warning } from './elements';

export function Doubts({ run, details }: { run: OpenRun; details: ClassResults | null }): JSX.Element[] {
  const { view } = run.playback;
  const started = run.playback.latestData('fedbus.run.started');
  // Estimates are right even if their inputs predict nothing, as in a trial of a useless drug.
  const ofModel = started && estimatesFromAllRows(started) ? [] : doubtsOfModel(view, details);
  // The result of a fit at sites repeats the findings of its start.
  const findings = view.has.coefficients && view.real_users.size > 0 ? [] : (runStartOf(run)?.findings ?? []);
  const ofSites = doubtsOfUsers(view.real_users.values());
  const ofLabels = doubtsOfLabels(run, details);
  return [...ofModel, ...findings, ...ofLabels, ...ofSites].map((text) => <Warning key={text} text={text} />);
}

/** Return what limits the result of an ended run with a labeller. */
function doubtsOfLabels({ playback }: OpenRun, details: ClassResults | null): string[] {
  const comparison = comparisonOf(playback);
  if (comparison === null) return [];
  const { by_class } = playback.view.label_counts;
  const classes = details?.classes.map((name, index) => ({
    name,
    labels: by_class.get(index) ?? 0,
    held_out: sum(details.updated.confusion[index] ?? []),
  }));
  return labelDoubts(comparison, classes ?? []);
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
  const isRegression = score.mean_absolute_error !== null;
  // For a model that estimates a number, `accuracy` holds R², which is 0 for always guessing the mean.
  if (isRegression) return score.accuracy! > 0 ? '' : `the mean of the test examples: ${scoreText(score)}`;
  if (details === null) {
    // Sites can withhold the confusion matrix, and with it the sizes of the classes.
    return score.auc !== null && score.auc <= GUESSED_AUC ? `at random: AUC ${AUC.text(score.auc)}` : '';
  }
  const classes = measuredClasses(details, 'updated');
  if (classes.length < 2) return '';

  const sizes = classes.map(({ examples }) => examples);
  const total = sum(sizes);
  const correct = sum(classes.map(({ index }) => details.updated.confusion[index]![index] ?? 0));
  const correctByGuess = Math.max(...sizes);
  // The model must beat the guess by more than chance: by one standard deviation of the guess's binomial count.
  const standardDeviation = Math.sqrt(correctByGuess * (1 - correctByGuess / total));
  if (correct > correctByGuess + standardDeviation) return '';
  // The recalls of a constant prediction add up to 1. A model with a clearly higher sum finds rare classes, which is
  // useful whatever its accuracy is.
  const recalls = sum(classes.map(({ recall }) => recall!));
  const ranksBetterThanChance = score.auc === null || score.auc > 0.5;
  if (recalls > BETTER_RECALL && ranksBetterThanChance) return '';

  const accuracyOf = (count: number): string => ACCURACY.text(count / total);
  let text = `the most frequent class: ${measure} ${accuracyOf(correct)} against ${accuracyOf(correctByGuess)}`;
  if (correct > correctByGuess) text += ', which is within chance';
  // A high AUC means that the probabilities tell the classes apart, even if the largest class always wins.
  const auc = score.auc ?? 0;
  if (auc >= USEFUL_AUC) text += `; only its probabilities are better (AUC ${AUC.text(auc)})`;
  return text;
}
