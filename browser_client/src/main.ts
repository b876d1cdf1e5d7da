/** Page entry point: reads the settings, then opens the dashboard or, with `?headless=1`, only trains. */
import { deleteUnnumberedCache } from './objects/cache';
import { CHUNK_MS, within } from './objects/stalls';
import { readSettings } from './tab/settings';
import { refuseLaterStorage } from './tab/storage_format';
import { crashedEngines } from './training/crashes';

refuseLaterStorage();
const settings = readSettings({
  href: location.href,
  session: sessionStorage,
  shared: localStorage,
  isolated: crossOriginIsolated,
  processors: navigator.hardwareConcurrency,
  random: Math.random,
});
// Remove the token from the address bar, so that a copied link does not contain it.
if (settings.address !== location.hash) {
  history.replaceState(null, '', settings.address || location.pathname + location.search);
}
void deleteUnnumberedCache();
// Look for crashes now. If this tab is a copy, its original may be closed by the time that the training begins.
void crashedEngines();

if (settings.headless) {
  const note =
    'This tab trains without drawing the dashboard. To see it, remove headless=1 (or unseen=1) from the address.';
  document.body.textContent = note;
  void withNotice(import('./tab/participation')).then(({ trainHeadless }) => trainHeadless(settings));
} else {
  void withNotice(import('./dashboard/start')).then(({ start }) => start(settings));
}

/** Advise a reload if a script fails or is late. A late one still counts when it arrives. */
async function withNotice<Module>(loading: Promise<Module>): Promise<Module> {
  const notice = document.createElement('p');
  notice.className = 'banner';
  notice.role = 'alert';
  notice.textContent = 'A part of this page did not load. Please reload it.';
  await within(CHUNK_MS, loading).catch(() => document.body.append(notice));
  const module = await loading;
  notice.remove();
  return module;
}
