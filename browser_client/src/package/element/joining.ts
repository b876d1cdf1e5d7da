/** The view that offers the visitor to take part in a run, and then shows the progress. */
import { Client, type ClientState, type Device, FedbusError, type Offer, type Phase } from '../client';
import { correcting } from './correcting';
import { asProblem, button, counted, fill, h, type Host, problemView, say } from './view';

/** A sentence about the phase, and the labels of the two buttons. */
type Words = readonly [status: string, main?: string, stop?: string];

/** Screen readers read each new status, so it stays the same from task to task. */
const TAKING_PART: Words = ['You are taking part. Keep this page open.', 'Pause', 'Stop'];
const WORDS: Readonly<Record<Phase, Words>> = {
  idle: ['You have stopped. Your device does not train.', 'Take part again'],
  asking: ['Asking the server…'],
  declined: ['You do not take part. Your device does not train.', 'Show the offer again'],
  connecting: TAKING_PART,
  waiting: TAKING_PART,
  training: TAKING_PART,
  paused: ['Paused. Your device takes no new work.', 'Continue', 'Stop'],
  finished: ['The training is over. Your device does not train.'],
  failed: ['', 'Try again'],
};

/** A gateway serves the script under this name. A bundler gives it another. */
const OWN_GATEWAY = /^(https?:.+\/)client-element\.js($|\?)/.exec(import.meta.url)?.[1];

export function joining(host: Host<ClientState>): void {
  const { box, attribute, report, signal } = host;
  const [gateway = OWN_GATEWAY, token = ''] = [attribute('gateway'), attribute('token')];
  /** Answers the offer while it is shown. */
  let answer: ((agrees: boolean) => void) | null = null;
  let hasAgreed = false;
  /** The client reports `training` until its task is done. */
  let isPausing = false;
  /** An error in the attributes, with which the client does not start. */
  let mistake: FedbusError | null = null;

  let consent = async ({ text, downloads, sends, unprotected }: Offer): Promise<boolean> => {
    offer.replaceChildren(
      h('p', 'text', {}, text.replace(downloads, '')),
      h('small', 'text', {}, downloads),
      ...folded('What this page sends', sends),
      ...folded('What is not protected', unprotected),
    );
    hasAgreed = await new Promise<boolean>((resolve) => ((answer = resolve), render()));
    answer = null;
    return hasAgreed;
  };
  const options = { token, device: (attribute('device') ?? 'auto') as Device };
  const client = new Client(gateway ?? '', { ...options, consent: (asked) => consent(asked) });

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
    isPausing = main.textContent === 'Pause';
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
  const progress = h('progress', 'progress', { ariaLabel: 'Progress of the current task' });
  const figures = h('small', 'figures');
  const main = button('', proceed, 'primary');
  const stop = button('', refuse);
  const [problem, showProblem] = problemView();
  const title = h('strong', 'title', {}, 'Help to train a model');
  box.append(title, offer, status, progress, figures, problem, h('div', 'buttons', {}, main, stop));

  function wordsFor(phase: Phase): Words {
    if (mistake) return [''];
    if (answer) return ['', 'Take part', 'No, thanks'];
    if (phase === 'waiting' && !hasAgreed) return ['The training has not begun. You will be asked when it does.'];
    return WORDS[isPausing && phase === 'training' ? 'paused' : phase];
  }

  function render(): void {
    if (client.state.visitor !== null) {
      unsubscribe();
      consent = correcting(host, client, gateway!, options);
      return;
    }
    const state: ClientState = mistake ? { ...client.state, phase: 'failed', error: mistake } : client.state;
    const { phase, round, share, updates, error } = state;
    const words = wordsFor(phase);
    [status, main, stop].forEach((node, at) => say(node, words[at]));
    offer.hidden = !answer;
    progress.hidden = !words[2] || !hasAgreed || !!answer;
    fill(progress, phase === 'training' ? share || null : phase === 'connecting' ? null : 0);
    const activities: Partial<Record<Phase, string>> = {
      connecting: 'Connecting',
      waiting: 'Waiting for work',
      training: `${isPausing ? 'Finishing its work' : 'Training'}${round === null ? '' : ` in round ${round}`}`,
    };
    const sent = updates > 0 && `${counted(updates, 'update')} contributed`;
    say(figures, [!progress.hidden && activities[phase], sent].filter(Boolean).join(' · '));
    showProblem(error, ...(error?.code === 'mixed_content' ? [linkTo(gateway!, token)] : []));
    report(state);
  }

  const unsubscribe = client.subscribe(render);
  signal.addEventListener('abort', () => (unsubscribe(), client.stop()));
  start();
  render();
}

function folded(summary: string, items: readonly string[]): Node[] {
  const list = h('ul', '', {}, ...items.map((item) => h('li', '', {}, item)));
  return items.length > 0 ? [h('details', 'details', {}, h('summary', '', {}, summary), list)] : [];
}

/** Return a link to the page on which the gateway itself lets a visitor train. */
function linkTo(gateway: string, token: string): Node {
  const url = new URL(gateway);
  url.protocol = 'http';
  url.hash = `/train?${new URLSearchParams(token && { token })}`;
  return h('a', 'link', { href: url.href, target: '_blank' }, 'Take part on the server’s own page');
}
