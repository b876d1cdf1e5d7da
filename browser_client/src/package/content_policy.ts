/** Notices that the page's Content-Security-Policy blocks the package. Failed requests and workers do not say so. */

/**
 * Call `onBlocked` with a sentence when the policy blocks WebAssembly, a worker, or a request to one of the `urls` or
 * to a path below it. `scope` is a document or a worker. What the policy denies to the page's other scripts is ignored.
 */
export function watchPolicy(
  scope: EventTarget,
  urls: readonly string[],
  onBlocked: (message: string) => void,
  signal?: AbortSignal,
): void {
  const listener = (event: Event): void => {
    const { disposition, effectiveDirective, blockedURI } = event as SecurityPolicyViolationEvent;
    // `urls` are HTTP addresses, so ws: and wss: are compared as http: and https:. For a blob or for WebAssembly, the
    // browser reports the word `blob` or `wasm-eval` in place of an address.
    const blocked = blockedURI.replace(/^ws/, 'http');
    const isNeeded = (url: string): boolean => {
      // If the package's files come from another origin, its workers have to start from blob URLs. So a blocked blob
      // matters only then, which the address of a .wasm file shows.
      if (blocked === 'blob') return url.endsWith('.wasm') && !url.startsWith(`${origin}/`);
      // Browsers may report only the origin.
      return blocked.startsWith(url) || url.startsWith(`${blocked}/`);
    };
    // The package compiles WebAssembly only in workers, whose scope is the global object.
    const isOurs = blocked === 'wasm-eval' ? scope === self : urls.some(isNeeded);
    // A policy in report-only mode blocks nothing.
    if (disposition !== 'enforce' || !isOurs) return;
    if (!/^(worker|script|connect)-src/.test(effectiveDirective)) return;
    onBlocked(`the page's Content-Security-Policy blocks ${blockedURI} (${effectiveDirective})`);
  };
  scope.addEventListener('securitypolicyviolation', listener, signal && { signal });
}
