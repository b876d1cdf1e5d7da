/** Start the pupils' page: take a seat with the lesson's code, then follow the lesson. */
import { type JSX, render } from 'preact';
import { asSentence } from '../../dashboard/format';
import { GatewayApi, GatewayError } from '../../gateway/api';
import { CODE_DIGITS, type Joining, PhoneView, Seat } from '../../schemas/generated/lesson';
import { follow } from '../follow';
import { Learner } from './learner';
import { Phone } from './phone';
import { Reporter } from './reporter';
import { Hero, Seated } from './screens';
import { forgetPhotos, keepSeat, keptSeat, type KeptSeat } from './storage';
import './style.css';

const BASE = new URL('./', document.baseURI).href;
const NO_CONNECTION_TEXT = 'No connection to the laptop. Are you in the right Wi-Fi?';

export function start(root: HTMLElement): void {
  root.className = 'pupil';
  const code = new URLSearchParams(location.hash.split('?')[1]).get('code') ?? '';
  const seat = keptSeat();
  if (seat !== null && (code === '' || code === seat.code)) return attend(root, seat);
  // A mistyped code must not cost a pupil with a seat the photos.
  if (seat === null) forgetPhotos();
  if (code === '') ask(root, '', '');
  else void join(root, code);
}

function ask(root: HTMLElement, code: string, problem: string): void {
  root.dataset.state = 'code';
  render(<CodeForm code={code} problem={problem} onJoin={(typed) => void join(root, typed)} />, root);
}

async function join(root: HTMLElement, code: string): Promise<void> {
  const kept = keptSeat();
  if (kept?.code === code) return attend(root, kept);
  root.dataset.state = 'joining';
  render(
    <main>
      <Hero title="Joining …" />
    </main>,
    root,
  );
  try {
    const { token } = await new GatewayApi(BASE, '').post('lesson/join', { code } satisfies Joining, Seat);
    keepSeat({ code, token });
    attend(root, { code, token });
  } catch (error) {
    if (!(error instanceof GatewayError)) throw error;
    ask(root, code, error.code === 'unreachable' ? NO_CONNECTION_TEXT : asSentence(error.message));
  }
}

function attend(root: HTMLElement, seat: KeptSeat): void {
  // A reload after the end of the lesson must not try its code again.
  history.replaceState(null, '', '#/join');
  const api = new GatewayApi(BASE, seat.token);
  let following = new AbortController();
  let isDue = false;
  const draw = (): void => {
    isDue = false;
    const { view, deleted } = phone;
    if (deleted !== null) following.abort();
    root.dataset.step = view?.step ?? 'join';
    root.dataset.state = deleted === null ? (view?.state ?? 'joining') : 'over';
    root.dataset.round = String(phone.checked?.view.round ?? '');
    render(<Seated phone={phone} />, root);
  };
  // A download or a task causes hundreds of changes.
  const drawSoon = (): void => {
    if (!isDue) setTimeout(draw, 50);
    isDue = true;
  };
  const makeLearner = (onChange: () => void): Learner => new Learner(api, onChange);
  const phone = new Phone(seat, new Reporter(api.fetchFrom), makeLearner, drawSoon);
  // A request from before the phone was locked may never be answered, so the page does not wait for it.
  const followAfresh = (): void => {
    following.abort();
    const { signal } = (following = new AbortController());
    const onError = (error: GatewayError): void => void (signal.aborted || phone.onError(error));
    void follow('lesson/phone', seat.token, PhoneView, { onView: (view) => phone.onView(view), onError }, signal);
  };
  document.addEventListener('visibilitychange', () => {
    if (!document.hidden && phone.isStuck) return location.reload();
    phone.setHidden(document.hidden);
    if (!document.hidden && phone.deleted === null) followAfresh();
  });
  phone.setHidden(document.hidden);
  followAfresh();
}

function CodeForm({
  code,
  problem,
  onJoin,
}: {
  code: string;
  problem: string;
  onJoin: (code: string) => void;
}): JSX.Element {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    onJoin(String(new FormData(event.target as HTMLFormElement).get('code')).replace(/\s/g, ''));
  };
  return (
    <main>
      <Hero title="Our class trains one model" text={`Type the ${CODE_DIGITS} digits from the front.`} />
      <form class="cards" onSubmit={submit}>
        <input
          name="code"
          aria-label="Code"
          inputMode="numeric"
          autocomplete="off"
          maxLength={2 * CODE_DIGITS}
          defaultValue={code}
          required
        />
        {problem && (
          <p class="problem" role="alert">
            {problem}
          </p>
        )}
        <button>Join</button>
      </form>
    </main>
  );
}
