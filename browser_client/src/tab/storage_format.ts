/** The format of the items in `localStorage`, such as the demands for protection and unsaved labels. */

/** The item with the number. Without it, the format is 1, so that a mere visit stores nothing. */
const FORMAT_KEY = 'fedbus.format';
const FORMAT = 1;
const REFUSAL =
  'A later version of fedbus has stored data in this browser, which this page cannot read. Nothing was changed. ' +
  'Reload the page, ask the operator to upgrade fedbus, or delete the site data in the settings of the browser.';

/** Show a message and throw, if a later version has written the items. The page could overlook a demand in them. */
export function refuseLaterStorage(): void {
  if (storedFormat() <= FORMAT) return;
  document.body.textContent = REFUSAL;
  throw new Error(REFUSAL);
}

function storedFormat(): number {
  try {
    return Number(localStorage.getItem(FORMAT_KEY) ?? FORMAT);
  } catch {
    // A browser that blocks storage has no items.
    return FORMAT;
  }
}
