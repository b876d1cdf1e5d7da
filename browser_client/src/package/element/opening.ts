/**
 * Opens the view of `<fedbus-client>` that fits its attributes: `teaching` for a model of the page's own, `correcting`
 * for a run with visitors, and `joining` for any other run. The views are a second script. In a run with visitors, only
 * the small `Front` is shown at first, and that script loads when somebody uses it.
 */
import { gatewayBase } from '../../gateway/address';
import { isFullAddress, reachableUrl } from '../address';
import type { Example } from '../api';
import type { ClientState } from '../client';
import { watchPolicy } from '../content_policy';
import { FedbusError } from '../errors';
import { IDLE } from '../idle';
import { Front } from './front';
import { type Host, tellOwner } from './host';
import { despiteOutage } from './outage';
import { isAccepted, type Preview, previewOf } from './preview';
import type { ModelState } from './state';

type AnyHost = Host<ClientState | ModelState>;

/** Show the view for a model of the page's own, or for the token's run. */
export async function open(host: AnyHost, hasModel: boolean): Promise<void> {
  try {
    if (hasModel) (await loadViews(host)).teaching(host);
    else await openRun(host);
  } catch (error) {
    if (host.signal.aborted) return;
    const problem = new FedbusError('files', String(error));
    console.error(problem);
    host.box.hidden = false;
    new Front(host).showNotice('reload');
    if (!hasModel) host.report({ ...IDLE, phase: 'failed', error: problem });
  }
}

async function loadViews(host: AnyHost): Promise<typeof import('./views')> {
  const views = await import('./views');
  host.signal.throwIfAborted();
  views.prepare(host);
  return views;
}

async function openRun(host: AnyHost): Promise<void> {
  const { box, attribute } = host;
  const front = new Front(host);
  // The title depends on the run.
  box.hidden = true;
  host.report({ ...IDLE, phase: 'asking' });
  const gateway = usableGateway(host.gateway);
  const look = (url: string): Promise<Preview | null> => previewOf(url, attribute('token'), attribute('device'));
  const preview = gateway && (await askPatiently(host, front, gateway, look));
  if (preview) return openForVisitors(host, front, gateway, preview);
  // This view also explains what is wrong with the address or the token.
  (await loadViews(host)).joining(host, () => open(host, false));
}

async function openForVisitors(host: AnyHost, front: Front, gateway: string, preview: Preview): Promise<void> {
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
  // A visitor who returns may have answers to send or to delete, and their browser has the model.
  const isEarly = preview.hasAnswers || host.attribute('loading') === 'eager';
  if (!isEarly) {
    front.showSize(preview.bytes);
    await used;
    // A browser may never repeat an import that has failed, so the server must be up first.
    await askPatiently(host, front, gateway, isAccepted);
  }
  const views = await loadViews(host);
  views.correcting(host, front, preview, example);
}

/** Ask the gateway until it answers, with a notice meanwhile. Return null if the page's policy forbids the request. */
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
    tellOwner(`${error.message} ${error.hint}`);
    host.box.hidden = false;
    front.showNotice(error.code === 'local_network' ? 'localNetwork' : 'unavailable');
    host.report({ ...IDLE, phase: 'failed', error });
  };
  const answer = await despiteOutage(async () => (isBlocked ? null : ask(gateway)), onOutage, host.signal);
  front.showNotice();
  return answer;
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
