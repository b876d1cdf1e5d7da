/** The view that offers the visitor to take part in a run, and then shows the progress. */
import { Client, type ClientState, type Device, FedbusError, type Offer, type Phase } from '../client';
import { CORRECTING, ERRORS, JOINING } from '../words/english';
import { policyLink } from './consent_form';
import { button, fill, h, say } from './dom';
import type { Host } from './host';
import { asProblem, problemView, restartAfterOutages } from './problems';
import { wordingFor } from './word_hints';

const WORDS = { ...CORRECTING, ...ERRORS, ...JOINING };
type Key = keyof typeof WORDS;
/** A sentence about the phase, and the labels of the two buttons. */
type Keys = readonly [status: Key | null, main?: Key, stop?: Key];

/** Screen readers read each new status, so it stays the same from task to task. */
const TAKING_PART: Keys = ['takingPart', 'pause', 'stop'];
const KEYS: Readonly<Record<Phase, Keys>> = {
  idle: ['stopped', 'takePartAgain'],
  asking: ['askingServer'],
  declined: ['declined', 'showOffer'],
  connecting: TAKING_PART,
  waiting: TAKING_PART,
  training: TAKING_PART,
  paused: ['paused', 'continue', 'stop'],
  finished: ['finished'],
  failed: [null, 'retry'],
};

/** Show the view. It ends and calls `onVisitors` if the run turns out to have visitors. */
export function joining(host: Host<ClientState>, onVisitors: () => void): void {
  const { box, gateway, attribute, report, signal } = host;
  const { text } = wordingFor(host, WORDS);
  const token = attribute('token') ?? '';
  /** Answers the offer while it is shown. */
  let answer: ((agrees: boolean) => void) | null = null;
  let hasAgreed = false;
  /** The client reports `training` until its task is done. */
  let isPausing = false;
  /** An error in the attributes, with which the client does not start. */
  let mistake: FedbusError | null = null;

  const consent = async ({ text: whole, downloads, sends, unprotected }: Offer): Promise<boolean> => {
    const lines = (key: Key, items: readonly string[]): string[] => text(key, { text: items.join('\n') }).split('\n');
    const summary = text('offer', { text: whole.replace(downloads, '') });
    offer.replaceChildren(
      h('p', 'text', {}, summary, ' ', ...policyLink(host, text('policy'))),
      h('small', 'text', {}, text('offerDownloads', { text: downloads })),
      ...folded(text('offerSendsTitle'), lines('offerSends', sends)),
      ...folded(text('offerRisksTitle'), lines('offerRisks', unprotected)),
    );
    hasAgreed = await new Promise<boolean>((resolve) => ((answer = resolve), render()));
    answer = null;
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
      mistake = asProblem(error);
    }
  };
  const proceed = (): void => {
    if (answer) return answer(true);
    isPausing = keysFor(client.state.phase) === TAKING_PART;
    if (isPausing) client.pause();
    else start();
    render();
  };
  const refuse = (): void => {
    isPausing = false;
    if (answer) answer(false);
    else client.stop();
  };

  const offer = h('div', 'offer');
  const status = h('p', 'status', { role: 'status' });
  const progress = h('progress', 'progress', { ariaLabel: text('progress') });
  const figures = h('small', 'figures');
  const main = button('', proceed, 'primary');
  const stop = button('', refuse);
  const [problem, showProblem] = problemView(host);
  const title = h('strong', 'title', {}, text('title'));
  const fallback = h('slot', '');
  box.part.remove('visitor');
  box.hidden = false;
  box.replaceChildren(title, offer, status, progress, figures, problem, fallback, h('div', 'buttons', {}, main, stop));

  function keysFor(phase: Phase): Keys {
    if (mistake) return [null];
    if (answer) return [null, 'takePart', 'decline'];
    if (phase === 'waiting' && !hasAgreed) return ['notBegun'];
    return KEYS[isPausing && phase === 'training' ? 'paused' : phase];
  }

  function render(): void {
    if (client.state.visitor !== null) {
      unsubscribe();
      client.stop();
      return onVisitors();
    }
    const state: ClientState = mistake ? { ...client.state, phase: 'failed', error: mistake } : client.state;
    const { phase, round, share, updates, error } = state;
    const keys = keysFor(phase);
    [status, main, stop].forEach((node, at) => say(node, keys[at] ? text(keys[at]) : ''));
    fallback.hidden = phase !== 'failed';
    offer.hidden = !answer;
    progress.hidden = !keys[2] || !hasAgreed || !!answer;
    fill(progress, phase === 'training' ? share || null : phase === 'connecting' ? null : 0);
    const activities: Partial<Record<Phase, Key>> = {
      connecting: 'connecting',
      waiting: 'waitingForWork',
      training: isPausing ? 'finishing' : 'trainingRound',
    };
    const activity = !progress.hidden && activities[phase];
    const doing = activity && text(activity, { count: round ?? '…' });
    const sent = updates > 0 && text('contributed', { count: updates });
    say(figures, [doing, sent].filter(Boolean).join(' · '));
    showProblem(error, ...(error?.code === 'mixed_content' ? [linkTo(gateway!, token, text('ownPage'))] : []));
    report(state);
  }

  const unsubscribe = client.subscribe(render);
  signal.addEventListener('abort', () => (unsubscribe(), client.stop()));
  start();
  render();
}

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
