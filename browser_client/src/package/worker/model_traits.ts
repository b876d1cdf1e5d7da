/** Tells from a manifest which kind of model it describes. The kinds differ in the fields that their specs have. */
import type { Manifest, TargetScale } from '../../schemas/generated/manifest';
import type { About } from '../api';

/** Return the type of a model's input. */
export function inputOf({ model }: Manifest): About['input'] {
  if ('values' in model) return 'vectors';
  if ('tokens' in model) return 'texts';
  return 'images';
}

/** Return the mean and deviation of the number that a regression model estimates, or null for any other model. */
export const targetScaleOf = ({ model }: Manifest): TargetScale | null => ('values' in model ? model.quantity : null);

/**
 * Return whether a model predicts the next token. Its classes are its tokens, so unlike a text classifier it has no
 * separate field `vocabulary`.
 */
export const continuesTexts = ({ model }: Manifest): boolean => 'tokens' in model && !('vocabulary' in model);
