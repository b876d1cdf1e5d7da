/** The predictions of one of a run's models for examples from this device. Predicting changes no model. */
import { useEffect } from 'preact/hooks';
import { displayName } from '../../runs/details';
import { sum } from '../../runs/statistics';
import type { Guess } from '../../training/logits';
import { useModel } from '../context';
import { numberText } from '../fit/numbers';
import { percent } from '../format';
import type { OpenRun } from '../model';

const ESTIMATE_DIGITS = 4;

export interface Guesses {
  /** The most probable classes of each example, or null until the model has predicted them. */
  readonly guesses: readonly (readonly Guess[])[] | null;
  /** The reason for missing predictions, or an empty text. */
  readonly status: string;
}

/**
 * Let the tab's training worker predict the examples that `shard` encodes, with the model of `round`.
 * The page is redrawn when the worker has finished, and the hook then returns its predictions.
 */
export function useGuesses({ playback }: OpenRun, round: number, shard: Uint8Array<ArrayBuffer> | null): Guesses {
  const tab = useModel().tab!;
  const hasEnded = playback.view.finished_at !== null;
  // The worker finds the model's files through a round's spec. Wait until the run's past events are read (`isRead`), so
  // that it does not predict with outdated models. Any round's spec will do, so a new one does not repeat the effect.
  const spec = playback.isRead ? playback.latestData('fedbus.round.planned')?.spec : undefined;
  const model =
    round === 0
      ? playback.latestData('fedbus.run.started')?.base_model
      : playback.latestData('fedbus.model.published', round)?.model;
  useEffect(() => {
    if (shard === null || spec === undefined) return;
    void tab.load().then((loaded) => loaded.guess(playback.run, spec, shard, model));
  }, [shard, spec === undefined, model?.sha256]);
  const guesses = tab.participation?.guessesFor(playback.run, shard) ?? null;
  if (guesses !== null) {
    const unlearned = playback.latestData('fedbus.run.finished')?.unlearned ?? [];
    return { guesses: guesses.map((ofExample) => withoutClasses(ofExample, unlearned)), status: '' };
  }
  if (spec !== undefined) return { guesses, status: 'The model is making its predictions.' };
  return {
    guesses,
    status: hasEnded
      ? 'The run has ended before its first round, so there are no predictions.'
      : 'The model makes its predictions as soon as the first round starts.',
  };
}

/** Return the guesses without the classes that the model has not learned. The others share their probability. */
export function withoutClasses(guesses: readonly Guess[], unlearned: readonly number[]): readonly Guess[] {
  const removed = sum(guesses.filter(({ index }) => unlearned.includes(index)).map(({ share }) => share));
  const kept = guesses.filter(({ index }) => !unlearned.includes(index));
  return kept.map((guess) => ({ ...guess, share: guess.share / (1 - removed) }));
}

/** Format the guesses for one example: "cat 80%, dog 15%". */
export function guessText(guesses: readonly Guess[] | null, classes: readonly string[]): string {
  if (guesses === null) return 'predicting …';
  const estimate = guesses[0]?.value;
  if (estimate !== undefined) return `estimate: ${numberText(estimate, ESTIMATE_DIGITS)}`;
  return guesses.map(({ index, share }) => `${displayName(classes[index]!)} ${percent(share)}`).join(', ');
}
