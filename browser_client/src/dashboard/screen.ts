/** What the code has to know about the screen. The conditions and sizes are those of styles/phones.css. */

export const isNarrow = (): boolean => matchMedia('(max-width: 40rem)').matches;

/** Return true for phones and tablets. */
export const isTouched = (): boolean => matchMedia('(pointer: coarse)').matches;

/** Pixels of height that a finger needs. */
export const TOUCH_HEIGHT = 44;
