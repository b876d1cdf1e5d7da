/**
 * Works out from a run's settings which examples its training processes, with all epochs and augmented copies. `start`
 * is null until the run's first event is read.
 */
import { DEFAULT_KIND } from '../schemas/generated/constants';
import { type Progress, RunConfig } from '../schemas/generated/events';
import type { RunStart } from './settings_table';

/** Return how clients train. `select` and `copies` are those of `RunConfig.steps` in Python. */
function stepsOf(start: RunStart | null): { select: 'all' | 'mismatched'; epochs: number; copies: number } {
  // The check fills in Python's defaults for the settings that the event leaves out.
  const { kind, training } = RunConfig(start?.config ?? { training: {} }, 'config');
  const hasImages = kind === DEFAULT_KIND;
  const select = training.select ?? (hasImages ? 'mismatched' : 'all');
  const hasCopies = hasImages && select === 'mismatched';
  return { select, epochs: training.epochs, copies: hasCopies ? training.augmentations : 0 };
}

/** Return whether clients train on all labelled examples, or only on the misclassified ones. */
export const trainsOnAll = (start: RunStart | null): boolean => stepsOf(start).select === 'all';

/** Return the label for the number of processed training examples, which includes each epoch and augmented copy. */
export function processedLabel(start: RunStart | null): string {
  const { epochs, copies } = stepsOf(start);
  const passes = epochs === 1 ? '' : ` in ${epochs} epochs`;
  return `training examples processed${passes}${copies > 0 ? ', incl. augmented copies' : ''}`;
}

/**
 * Return a function that estimates from the progress of a task how many examples its whole training processes. The
 * progress's fields count examples: the predicted ones, and the misclassified ones among them.
 */
export function expectedExamples(
  start: RunStart | null,
): (progress: Pick<Progress, 'images_seen' | 'mismatched_images'>) => number {
  const { select, epochs, copies } = stepsOf(start);
  if (select === 'all') return ({ images_seen }) => epochs * images_seen;
  return ({ mismatched_images }) => epochs * (1 + copies) * mismatched_images;
}
