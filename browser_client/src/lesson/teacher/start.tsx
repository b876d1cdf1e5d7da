/** Start the page. */
export function start(root: HTMLElement): void {
  root.textContent = 'teacher';
}
