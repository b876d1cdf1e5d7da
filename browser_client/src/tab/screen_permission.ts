/** Gets the permission to keep the screen on, before the code that needs it has loaded. */

/**
 * Call this during the tap that starts the training. WebKit grants a page's first wake lock only shortly after a tap,
 * and from then on at any time. If this fails, `ScreenLock` asks again, and explains a refusal.
 */
export function askToKeepScreenOn(): void {
  const request = (navigator as Partial<Navigator>).wakeLock?.request('screen');
  request?.then((lock) => lock.release()).catch(() => undefined);
}
