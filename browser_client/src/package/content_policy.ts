/** Notices that the page's Content-Security-Policy blocks the package. Failed requests and workers do not say so. */

/**
 * Call `onBlocked` with a sentence when the policy blocks WebAssembly, a worker, or a request to one of the `urls` or to a
 * path below it. `scope` is a window or a worker. What the policy denies to other scripts of the page is ignored.
 */
export function watchPolicy(
  scope: EventTarget,
  urls: readonly string[],
  onBlocked: (message: string) => void,
  signal?: AbortSignal,
): void {
  const listener = (event: Event): void => {
    const { disposition, effectiveDirective, blockedURI } = event as SecurityPolicyViolationEvent;
    const blocked = blockedURI.replace(/^ws/, 'http');
    // Browsers may report only the origin. Files of another origin need blobs as workers.
    const isNeeded = (url: string): boolean =>
      blocked === 'blob'
        ? url.endsWith('.wasm') && !url.startsWith(`${origin}/`)
        : blocked.startsWith(url) || url.startsWith(`${blocked}/`);
    const isOurs = blocked === 'wasm-eval' ? !('document' in scope) : urls.some(isNeeded);
    if (disposition !== 'enforce' || !isOurs || !/^(worker|script|connect)-src/.test(effectiveDirective)) return;
    onBlocked(`the page's Content-Security-Policy blocks ${blockedURI} (${effectiveDirective})`);
  };
  scope.addEventListener('securitypolicyviolation', listener, signal && { signal });
}
