/** Hand a file to the browser's downloads. */

/** Milliseconds for which a file is kept. The browser may first ask where to put it. */
const KEPT_MS = 120_000;

export function saveFile(content: Blob, name: string): void {
  const href = URL.createObjectURL(content);
  Object.assign(document.createElement('a'), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEPT_MS);
}
