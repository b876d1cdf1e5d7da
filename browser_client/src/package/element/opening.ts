/**
 * Opens the view of `<fedbus-client>` that fits its attributes:
 * - `teaching` trains a model that the page itself provides.
 * - `correcting` lets the website's visitors try a run's model and correct it.
 * - `joining` lets the device train for any other run.
 *
 * The views are a second script. For `correcting`, only the small `Front` with the input field is shown at first, and
 * that script loads when somebody uses it.
 *
 * The reported phase is `asking` until the gateway has named the run, `failed` during an outage, and `idle` while the
 * front waits for its first use.
 */
import { gatewayBase } from '../../gateway/address';
import { isFullAddress, reachableUrl } from '../address';
import type { Example } from '../api';
import type { ClientState } from '../client';
import { watchPolicy } from '../content_policy';
import { FedbusError } from '../errors';
import { IDLE } from '../idle';
import { storedLedgers } from '../visitor/stored_ledgers';
import { h } from './dom';
import { Front } from './front';
import { type Host, tellDeveloper } from './host';
import { despiteOutage } from './outage';
import { isAccepted, type Preview, previewOf } from './preview';
import type { ModelState } from './state';

type AnyHost = Host<ClientState | ModelState>;

/** Milliseconds after which the second script counts as stalled. */
const LATE_VIEWS_MS = 30_000;

/** Show the view for a model of the page's own, or for the token's run. */
export async function open(host: AnyHost, hasModel: boolean): Promise<void> {
  try {
    if (hasModel) (await loadViews(host)).teaching(host);
    else await openRun(host);
  } catch (error) {
    if (host.signal.aborted) return;
    // The views show their own errors, so this is taken for a script that did not load.
    const problem = new FedbusError('files', String(error));
    console.error(problem);
    host.box.hidden = false;
    new Front(host).showNotice('reload');
    if (!hasModel) host.report({ ...IDLE, phase: 'failed', error: problem });
  }
}

/** Load the second script, and add its styles to the element. Throws if the host's signal has aborted meanwhile. */
async function loadViews(host: AnyHost): Promise<typeof import('./views')> {
  // Only a reload repeats an import that has stalled. One that is merely slow still opens its view.
  const notice = h('p', 'notice', { role: 'alert' }, host.wording.text('reload'));
  const timer = setTimeout(() => {
    host.box.hidden = false;
    host.box.append(notice);
  }, LATE_VIEWS_MS);
  const views = await import('./views').finally(() => clearTimeout(timer));
  notice.remove();
  host.signal.throwIfAborted();
  views.prepare(host);
  return views;
}

/**
 * Ask the gateway for the token's run, and open its view. Only a run that learns from visitors has a preview, which
 * states the model's type of `input` and the `bytes` to download.
 */
async function openRun(host: AnyHost): Promise<void> {
  const { box, attribute } = host;
  const front = new Front(host);
  // Stay hidden until the run is known, because the title depends on it.
  box.hidden = true;
  host.report({ ...IDLE, phase: 'asking' });
  const gateway = usableGateway(host.gateway);
  const fetchPreview = (url: string): Promise<Preview | null> =>
    previewOf(url, attribute('token'), attribute('device'));
  const preview = gateway && (await askPatiently(host, front, gateway, fetchPreview));
  if (!preview || !preview.hasAnswers) void showKept(host);
  if (preview) return openForVisitors(host, front, gateway, preview);
  // This view also explains what is wrong with the address or the token. It calls back if the run turns out to learn
  // from visitors after all, and the choice of the view then starts over.
  (await loadViews(host)).joining(host, gateway, () => open(host, /* hasModel */ false));
}

/** List the answers that the browser keeps, if any, and their pseudonyms. The visitor can always delete them. */
async function showKept(host: AnyHost): Promise<void> {
  if ((await storedLedgers()).size === 0) return;
  // A view that needs the script reports its failure.
  const views = await loadViews(host).catch(() => null);
  views?.keptList(host);
}

/** Show the input field, wait for its first use, and hand the entered example to the full view. */
async function openForVisitors(host: AnyHost, front: Front, gateway: string, preview: Preview): Promise<void> {
  // Keep the latest example, because the visitor can enter another one while the script loads.
  let example: Example | null = null;
  const used = new Promise<void>((resolve) => {
    front.onUse = (latest) => {
      example = latest;
      resolve();
    };
  });
  front.showField(preview.input);
  host.box.hidden = false;
  host.report(IDLE);
  // `hasAnswers` marks a returning visitor. Do not wait for them, because they may have answers to send or delete, and
  // have the model in the cache.
  const loadsAtOnce = preview.hasAnswers || host.attribute('loading') === 'eager';
  if (!loadsAtOnce) {
    front.showSize(preview.bytes);
    await used;
    // A browser may never retry a failed import. So wait until the gateway, which can also serve the script, is up.
    // `isAccepted` only serves as a small request here, and its result does not matter.
    await askPatiently(host, front, gateway, isAccepted);
  }
  const views = await loadViews(host);
  views.correcting(host, front, preview, example);
}

/** Ask the gateway until it responds, with a notice meanwhile. Return null if a Content-Security-Policy blocks it. */
async function askPatiently<T>(
  host: AnyHost,
  front: Front,
  gateway: string,
  ask: (gateway: string) => Promise<T>,
): Promise<T | null> {
  let isBlocked = false;
  watchPolicy(document, [gateway], () => (isBlocked = true), host.signal);
  const onOutage = (reason: unknown): void => {
    const error = reason as FedbusError;
    // The technical details go to the console, for the page's developer. Visitors get only a short notice.
    tellDeveloper(`${error.message} ${error.hint}`);
    host.box.hidden = false;
    front.showNotice(error.code === 'local_network' ? 'localNetwork' : 'unavailable');
    host.report({ ...IDLE, phase: 'failed', error });
    void showKept(host);
  };
  // Once the policy has blocked a request, null ends the repetition.
  const response = await despiteOutage(async () => (isBlocked ? null : ask(gateway)), onOutage, host.signal);
  front.showNotice();
  return response;
}

/** Return the base of the gateway's paths, or null if this page cannot use the address. */
function usableGateway(address = ''): string | null {
  try {
    const url = reachableUrl(address);
    return isFullAddress(address) ? gatewayBase(url.href, url) : null;
  } catch {
    return null;
  }
}
