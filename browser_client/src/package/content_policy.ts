/** Notices that the page's Content-Security-Policy blocks the package. Failed requests and workers do not say so. */

/**
 * Call `onBlocked` with a sentence when the policy blocks WebAssembly, a worker, or a request to the host of one of the
 * `urls`. `scope` is a window or a worker.
 */
export function watchPolicy(
  scope: EventTarget,
  urls: readonly string[],
  onBlocked: (message: string) => void,
  signal?: AbortSignal,
): void {
  const hostOf = (url: string): string => (URL.canParse(url) ? new URL(url).host : url);
  const hosts = ['wasm-eval', 'blob', ...urls.map(hostOf)];
  const listener = (event: Event): void => {
    const { disposition, effectiveDirective, blockedURI } = event as SecurityPolicyViolationEvent;
    const isNeeded = /^(worker|script|connect)-src/.test(effectiveDirective) && hosts.includes(hostOf(blockedURI));
    if (disposition !== 'enforce' || !isNeeded) return;
    onBlocked(`the page's Content-Security-Policy blocks ${blockedURI} (${effectiveDirective})`);
  };
  scope.addEventListener('securitypolicyviolation', listener, signal && { signal });
}
