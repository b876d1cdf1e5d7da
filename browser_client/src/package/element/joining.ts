/**
 * The view of `<fedbus-client>` in which a visitor lends their device to a run that trains on the server's examples. It
 * shows the offer, and after the consent the phase and progress of a `Client`.
 */
import { Client, type ClientState, type Device, FedbusError, type Offer, type Phase } from '../client';
import { CORRECTING, ERRORS, JOINING } from '../words/english';
import { policyLink } from './consent_form';
import { button, fill, h, say } from './dom';
import type { Host } from './host';
import { beginsWithVisitors } from './later_run';
import { isOutage, restartAfterOutages } from './outage';
import { asProblem, problemView } from './problems';
import { wordingFor } from './word_hints';

const WORDS = { ...CORRECTING, ...ERRORS, ...JOINING };
type Key = keyof typeof WORDS;
/** The keys of the sentence about the phase, and of the labels of the two buttons. What has no key is hidden. */
interface Keys {
  readonly status?: Key;
  readonly main?: Key;
  readonly stop?: Key;
}

/**
 * The keys of all phases in which the client works. Screen readers read each new status, so it stays the same from task
 * to task. `onMainButton` recognises these phases by the identity of this object.
 */
const TAKING_PART: Keys = { status: 'takingPart', main: 'pause', stop: 'stop' };
/**
 * What to show in each phase of the client. It begins `idle`, and is `asking` while it fetches and presents the offer.
 * Unless the visitor has `declined`, it is then `connecting`, and alternates between `waiting` for a task and
 * `training`. Stopping makes it `idle` again, and `finished` means that the run is over.
 */
const KEYS: Readonly<Record<Phase, Keys>> = {
  idle: { status: 'stopped', main: 'takePartAgain' },
  asking: { status: 'askingServer' },
  declined: { status: 'declined', main: 'showOffer' },
  connecting: TAKING_PART,
  waiting: TAKING_PART,
  training: TAKING_PART,
  paused: { status: 'paused', main: 'continue', stop: 'stop' },
  finished: { status: 'finished' },
  failed: { main: 'retry' },
};

/**
 * Show the view in the `box` of the host element, and `report` each state to the page, until its `signal` aborts.
 *
 * The run may turn out to learn from the visitors' own examples, which needs another view. This one then ends and calls
 * `onVisitors`. `base` is the base of the gateway's paths, or null if this page cannot use its address.
 */
export function joining(host: Host<ClientState>, base: string | null, onVisitors: () => void): void {
  const { box, gateway, attribute, report, signal } = host;
  const { text } = wordingFor(host, WORDS);
  const token = attribute('token') ?? '';
  /** Resolves the pending consent with the visitor's decision. It is null unless the offer is being shown. */
  let resolveConsent: ((agrees: boolean) => void) | null = null;
  let hasAgreed = false;
  /** Whether the visitor has pressed "Pause". The client's phase stays `training` until its current task is done. */
  let isPausing = false;
  /** An error in the attributes, with which the client does not start. */
  let setupError: FedbusError | null = null;
  let hasEnded = false;

  /** Show the offer, and resolve to whether the visitor agrees. The client calls this before it trains. */
  const consent = async ({ text: whole, downloads, sends, unprotected }: Offer): Promise<boolean> => {
    // The offer's sentences fill the placeholder `{text}` of a phrase, so that the website can replace or extend them.
    const lines = (key: Key, items: readonly string[]): string[] => text(key, { text: items.join('\n') }).split('\n');
    // The whole text contains the sentence on downloads verbatim. Cut it out, because it gets its own line.
    const summary = text('offer', { text: whole.replace(downloads, '') });
    offer.replaceChildren(
      h('p', 'text', {}, summary, ' ', ...policyLink(host, text('policy'))),
      h('small', 'text', {}, text('offerDownloads', { text: downloads })),
      ...folded(text('offerSendsTitle'), lines('offerSends', sends)),
      ...folded(text('offerRisksTitle'), lines('offerRisks', unprotected)),
    );
    hasAgreed = await new Promise<boolean>((resolve) => {
      resolveConsent = resolve;
      render();
    });
    resolveConsent = null;
    return hasAgreed;
  };
  const options = { token, device: (attribute('device') ?? 'auto') as Device };
  const client = new Client(gateway ?? '', { ...options, consent });
  restartAfterOutages(client, signal);

  const start = (): void => {
    try {
      const hint = 'Give it the attribute `gateway` or `model`.';
      if (!gateway) throw new FedbusError('options', 'the element does not know what to train', hint);
      client.start();
    } catch (error) {
      setupError = asProblem(error);
    }
  };
  /** Handle the main button, which agrees to the offer, pauses, or starts, depending on the state. */
  const onMainButton = (): void => {
    if (resolveConsent) return resolveConsent(true);
    isPausing = keysFor(client.state.phase) === TAKING_PART;
    if (isPausing) client.pause();
    else start();
    render();
  };
  /** Handle the second button, which declines the offer or stops the client. */
  const onStopButton = (): void => {
    isPausing = false;
    if (resolveConsent) resolveConsent(false);
    else client.stop();
  };

  const offer = h('div', 'offer');
  const status = h('p', 'status', { role: 'status' });
  const progress = h('progress', 'progress', { ariaLabel: text('progress') });
  const figures = h('small', 'figures');
  const main = button('', onMainButton, 'primary');
  const stop = button('', onStopButton);
  const [problem, showProblem] = problemView(host);
  const title = h('strong', 'title', {}, text('title'));
  // The slot shows the element's own children, which the website provides for the case of a failure.
  const fallback = h('slot', '');
  // While the run was unknown, the box was hidden and styled for the other view. Undo both.
  box.part.remove('visitor');
  box.hidden = false;
  box.replaceChildren(title, offer, status, progress, figures, problem, fallback, h('div', 'buttons', {}, main, stop));

  /** Return the status and the buttons for a phase. Before the consent, `waiting` means that the run is not ready. */
  function keysFor(phase: Phase): Keys {
    if (setupError) return {};
    if (resolveConsent) return { main: 'takePart', stop: 'decline' };
    if (phase === 'waiting' && !hasAgreed) return { status: 'notBegun' };
    if (phase === 'training' && isPausing) return KEYS.paused;
    return KEYS[phase];
  }

  /** Bring all nodes up to date and report the state to the page, or hand over to the other view. */
  function render(): void {
    if (client.state.visitor !== null) return handOver();
    const state: ClientState = setupError ? { ...client.state, phase: 'failed', error: setupError } : client.state;
    const { phase, error } = state;
    const keys = keysFor(phase);
    say(status, keys.status && text(keys.status));
    say(main, keys.main && text(keys.main));
    say(stop, keys.stop && text(keys.stop));
    fallback.hidden = phase !== 'failed';
    offer.hidden = !resolveConsent;
    // After the consent, the phases with a stop button are those in which the client works or pauses.
    const isTakingPart = hasAgreed && !resolveConsent && keys.stop !== undefined;
    progress.hidden = !isTakingPart;
    fill(progress, shareOf(state));
    say(figures, figuresOf(state, isTakingPart));
    // An HTTPS page may not connect to an HTTP gateway, but it may link to the gateway's own page.
    if (error?.code === 'mixed_content') showProblem(error, linkTo(gateway!, token, text('ownPage')));
    else showProblem(error);
    report(state);
  }

  /** Return the line below the bar: what the device is doing, and how many updates it has sent. */
  function figuresOf({ phase, round, updates }: ClientState, isTakingPart: boolean): string {
    const activities: Partial<Record<Phase, Key>> = {
      connecting: 'connecting',
      waiting: 'waitingForWork',
      training: isPausing ? 'finishing' : 'trainingRound',
    };
    const activity = activities[phase];
    const parts = [];
    if (isTakingPart && activity) parts.push(text(activity, { count: round ?? '…' }));
    if (updates > 0) parts.push(text('contributed', { count: updates }));
    // The page's developer may have replaced a phrase by an empty one.
    return parts.filter(Boolean).join(' · ');
  }

  function end(): void {
    hasEnded = true;
    unsubscribe();
    client.stop();
  }

  function handOver(): void {
    end();
    onVisitors();
  }

  /** Return whether a run that begins later still matters. After a lasting failure, it does not. */
  function awaitsRun(): boolean {
    const { phase, error } = client.state;
    return !hasEnded && setupError === null && (phase !== 'failed' || isOutage(error));
  }

  const unsubscribe = client.subscribe(render);
  signal.addEventListener('abort', end);
  start();
  render();
  if (base) void beginsWithVisitors(base, token, awaitsRun).then((hasVisitors) => hasVisitors && handOver());
}

/** Return the filled share of the progress bar, or null during work that has not reported any progress. */
function shareOf({ phase, share }: ClientState): number | null {
  if (phase === 'connecting') return null;
  if (phase === 'training') return share || null;
  return 0;
}

/** Return a list that opens with a click, or no node if all items are empty. */
function folded(summary: string, items: readonly string[]): Node[] {
  const list = h('ul', '', {}, ...items.map((item) => h('li', '', {}, item)));
  return items.some(Boolean) ? [h('details', 'details', {}, h('summary', '', {}, summary), list)] : [];
}

/** Return a link to the page on which the gateway itself lets a visitor train. */
function linkTo(gateway: string, token: string, label: string): Node {
  const url = new URL(gateway);
  url.protocol = 'http';
  url.hash = `/train?${new URLSearchParams(token && { token })}`;
  return h('a', 'link', { href: url.href, target: '_blank' }, label);
}
