/**
 * Works out from a run's settings which examples its training processes, with all epochs and augmented copies. `start`
 * is null until the run's first event is read.
 */
import type { Progress } from '../schemas/generated/events';
import { flatten, isForImages, type RunStart } from './settings_table';

/**
 * Return whether clients train on all labelled examples, or only on the misclassified ones. Mirrors RunConfig.steps in
 * agents/core/schemas/run_config/run.py.
 */
export function trainsOnAll(start: RunStart | null): boolean {
  const settings = flatten(start?.config);
  const byDefault = isForImages(settings) ? 'mismatched' : 'all';
  return (settings.get('training.select') ?? byDefault) === 'all';
}

/** Return the label for the number of processed training examples, which includes each epoch and augmented copy. */
export function processedLabel(start: RunStart | null): string {
  const settings = flatten(start?.config);
  const epochs = settings.get('training.epochs') ?? '1';
  // Training adds augmented copies only in runs that select the misclassified images.
  const hasCopies = isForImages(settings) && !trainsOnAll(start) && settings.get('training.augmentations') !== '0';
  const passes = epochs === '1' ? '' : ` in ${epochs} epochs`;
  return `training examples processed${passes}${hasCopies ? ', incl. augmented copies' : ''}`;
}

/**
 * Return a function that estimates from the progress of a task how many examples its whole training processes. Each
 * epoch and augmented copy counts. The progress's fields count examples: the predicted
 * ones, and the misclassified ones among them.
 */
export function expectedExamples(
  start: RunStart | null,
): (progress: Pick<Progress, 'images_seen' | 'mismatched_images'>) => number {
  const settings = flatten(start?.config);
  const epochs = Number(settings.get('training.epochs') ?? 1);
  if (trainsOnAll(start)) return ({ images_seen }) => epochs * images_seen;
  const copies = isForImages(settings) ? Number(settings.get('training.augmentations') ?? 0) : 0;
  return ({ mismatched_images }) => epochs * (1 + copies) * mismatched_images;
}
