/** Page entry point: reads the settings, then opens the dashboard or, with `?headless=1`, only trains. */
import { deleteUnboundedCache } from './objects/cache';
import { readSettings } from './tab/settings';

const settings = readSettings({
  href: location.href,
  session: sessionStorage,
  shared: localStorage,
  isolated: crossOriginIsolated,
  processors: navigator.hardwareConcurrency,
  random: Math.random,
});
// Remove the token from the address bar, so that a copied link does not contain it. `settings.address` is the URL's
// fragment without the token.
if (settings.address !== location.hash) {
  history.replaceState(null, '', settings.address || location.pathname + location.search);
}
// Earlier versions of the page left a cache without a size limit on the device.
void deleteUnboundedCache();

if (settings.headless) {
  const note =
    'This tab trains without drawing the dashboard. To see it, remove headless=1 (or unseen=1) from the address.';
  document.body.textContent = note;
  void import('./tab/participation').then(({ trainHeadless }) => trainHeadless(settings));
} else {
  void import('./dashboard/start').then(({ start }) => start(settings));
}
