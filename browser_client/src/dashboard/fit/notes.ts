/** Divides the notes of a fit's result as `FitResult` in agents/core/schemas/fits.py does. */
import { ON_RULES, type FitResult, WARNING } from '../../schemas/generated/results';

const isWarning = (note: string): boolean => note.startsWith(WARNING) || note.startsWith(ON_RULES);

/** Return the notes that readers must see before the estimates. */
export const warningsOf = ({ notes }: FitResult): string[] =>
  notes.filter(isWarning).map((note) => (note.startsWith(WARNING) ? note.slice(WARNING.length) : note));

export const otherNotesOf = ({ notes }: FitResult): string[] => notes.filter((note) => !isWarning(note));

/** Return true if the sites' rules have changed the model, as by merging rare values. */
export const warnsOfRules = (result: FitResult): boolean =>
  warningsOf(result).some((warning) => warning.startsWith(ON_RULES));
