/** Warnings before a run's figures. Mirrors agents/core/views/doubts.py. */
import type { JSX } from 'preact';
import { keptRounds, type ScoredRound } from '../../runs/best';
import { measuredClasses, sum } from '../../runs/class_measures';
import type { ClassResults } from '../../runs/details';
import { doubtsOfUsers } from '../../runs/site_answers';
import { BETTER_RECALL, GUESSED_AUC, USEFUL_AUC } from '../../schemas/generated/results';
import { runStartOf } from '../context';
import { percent } from '../format';
import type { OpenRun } from '../model';
import { Warning } from './elements';

export function Doubts({ run, details }: { run: OpenRun; details: ClassResults | null }): JSX.Element[] {
  const { view } = run.playback;
  const last = keptRounds(view).at(-1);
  // Judge a fit by its probabilities. That of a rare outcome is useful although it never exceeds one half.
  const isUsefulFit = (last?.score.auc ?? 0) > GUESSED_AUC;
  const isJudged = view.has.fit ? view.status === 'completed' && !isUsefulFit : view.finished_at !== null;
  const guess = isJudged && last?.round ? unbeatenGuess(last.score, details) : '';
  const first = guess === '' ? [] : [`the model of round ${last!.round} is no better than always guessing ${guess}`];
  const findings = runStartOf(run)?.findings ?? [];
  const ofSites = doubtsOfUsers(view.real_users.values());
  return [...first, ...findings, ...ofSites].map((text) => <Warning key={text} text={text} />);
}

export function unbeatenGuess(score: ScoredRound['score'], details: ClassResults | null): string {
  if (score.mean_absolute_error !== null) return score.accuracy! > 0 ? '' : 'the mean of the held-out examples';
  const classes = details === null ? [] : measuredClasses(details, 'updated');
  const sizes = classes.map(({ examples }) => examples);
  const correct = sum(classes.map(({ index }) => details!.updated.confusion[index]![index] ?? 0));
  const recalls = sum(classes.map(({ recall }) => recall!));
  const most = Math.max(...sizes);
  const luck = Math.sqrt(most * (1 - most / sum(sizes)));
  if (classes.length < 2 || correct > most + luck || recalls > BETTER_RECALL) return '';
  const [own, guessed] = [correct, most].map((count) => percent(count / sum(sizes), 1));
  const lead = correct > most ? ', which is within chance' : '';
  const ranks = `; only its probabilities are better (AUC ${score.auc?.toFixed(3)})`;
  return `the most frequent class: accuracy ${own} against ${guessed}${lead}${(score.auc ?? 0) >= USEFUL_AUC ? ranks : ''}`;
}
