/** Examines the names of a lesson's things. */

/** Return why a lesson cannot have these things, or an empty text. */
export function problemWith(things: readonly string[]): string {
  const names = things.map((name) => name.trim().toLowerCase());
  if (names.includes('')) return 'Give each thing a name.';
  const twice = things.find((_, index) => names.indexOf(names[index]!) < index);
  return twice === undefined ? '' : `“${twice.trim()}” is there twice. Give each thing its own name.`;
}

/** Return an everyday thing that the model has not learned, with its article. */
export function strangerTo(things: readonly string[]): string {
  const names = things.join(' ').toLowerCase();
  const stranger = ['spoon', 'shoe', 'key', 'book', 'chair', 'window'].find((name) => !names.includes(name));
  return stranger === undefined ? 'something else' : `a ${stranger}`;
}

/** Return whether only names are corrected, which keeps the model. The twin of `Classroom.is_renaming`. */
export const isRenaming = (before: readonly string[], after: readonly string[]): boolean =>
  before.length === after.length && after.every((name, index) => name === before[index] || !before.includes(name));
