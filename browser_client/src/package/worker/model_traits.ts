/** Tells from a manifest which kind of model it describes. The kinds differ in the fields that their specs have. */
import type { Manifest, QuantitySpec } from '../../schemas/generated/manifest';
import type { About } from '../api';

export function inputOf({ model }: Manifest): About['input'] {
  if ('values' in model) return 'vectors';
  if ('tokens' in model) return 'texts';
  return 'images';
}

/** Return the quantity that a model estimates, or null if it predicts classes or tokens. */
export const quantityOf = ({ model }: Manifest): QuantitySpec | null => ('values' in model ? model.quantity : null);

/** Return whether a model predicts the next token. Its classes are then its vocabulary, so its spec names no other. */
export const continuesTexts = ({ model }: Manifest): boolean => 'tokens' in model && !('vocabulary' in model);
