/**
 * Makes a double click or double tap act once. Its second half would repeat an action, or hit whatever has appeared in
 * the place of the first one's target.
 */

/** Browsers do not all count taps. A tap repeats another if it begins this soon after it, and this near. */
const DOUBLE_TAP_MS = 350;
const DOUBLE_TAP_PIXELS = 30;
/** Browsers keep counting steady clicks. From the third on, a click acts if this long has passed since one did. */
const STEADY_CLICK_MS = 500;
/** Controls that are meant to be pressed many times in a row. Give a stepper's buttons this attribute. */
const REPEATABLE = '[data-repeatable]';
/** Fields in which a double click selects a word, or steps a number. */
const FIELD = 'input, textarea';
/** Controls that take the focus, open or move as soon as they are pressed. */
const CONTROL = `button, select, ${FIELD}`;

interface Acted {
  readonly press: PointerEvent;
  readonly target: Element;
  /** When the click ended. */
  readonly time: number;
}

/** Call this once for a page, or for the shadow root of an element. Keys and clicks by scripts are not affected. */
export function ignoreSecondClicks(root: Document | ShadowRoot): void {
  let press: PointerEvent | null = null;
  let acted: Acted | null = null;

  const isSecond = ({ detail: count }: MouseEvent): boolean => {
    // A label passes its click on to its field, so one press can cause two clicks.
    if (count === 0 || press === null || acted === null || press === acted.press) return false;
    if (count === 2) return true;
    const pause = press.timeStamp - acted.time;
    if (press.pointerType === 'mouse') return count > 2 && pause < STEADY_CLICK_MS;
    const distance = Math.hypot(press.clientX - acted.press.clientX, press.clientY - acted.press.clientY);
    return pause < DOUBLE_TAP_MS && distance < DOUBLE_TAP_PIXELS;
  };
  const hitsAgain = (event: Event, selector: string): boolean => {
    const control = targetOf(event).closest(selector);
    return control !== null && control === acted?.target.closest(selector);
  };
  const listen = <Name extends keyof DocumentEventMap>(name: Name, on: (event: DocumentEventMap[Name]) => void): void =>
    root.addEventListener(name, on as EventListener, { capture: true });

  listen('pointerdown', (event) => (press = event));
  listen('mousedown', (event) => {
    const isOnControl = targetOf(event).closest(CONTROL) !== null;
    if (isOnControl && isSecond(event) && !hitsAgain(event, FIELD)) event.preventDefault();
  });
  listen('click', (event) => {
    if (isSecond(event) && !hitsAgain(event, REPEATABLE)) cancel(event);
    else if (event.detail > 0 && press !== null) acted = { press, target: targetOf(event), time: event.timeStamp };
  });
  listen('dblclick', (event) => {
    if (targetOf(event) !== acted?.target) cancel(event);
  });
}

function targetOf(event: Event): Element {
  return event.composedPath().find((node) => node instanceof Element)!;
}

function cancel(event: Event): void {
  event.preventDefault();
  event.stopImmediatePropagation();
}
