/** Starts the page of a pupil's phone, which exchanges the code on the projector for a seat. */
import { type JSX, render } from 'preact';
import { asSentence } from '../../dashboard/format';
import { GatewayApi, GatewayError } from '../../gateway/api';
import { CODE_DIGITS, type Joining, PhoneView, Seat } from '../../schemas/generated/lesson';
import { askToKeepScreenOn } from '../../tab/screen_permission';
import { crashedEngines } from '../../training/crashes';
import { follow } from '../follow';
import { LessonClient } from './lesson_client';
import { Phone } from './phone';
import { Reporter } from './reporter';
import { Hero, Seated } from './screens';
import { forgetPhotos, keepSeat, keptSeat, type KeptSeat } from './storage';
import './style.css';

const BASE = new URL('./', document.baseURI).href;
const NO_CONNECTION_TEXT = 'No connection to the laptop. Are you in the right Wi-Fi?';
/** Milliseconds for which changes are collected into one drawing. A download or a task causes hundreds of them. */
const DRAW_AFTER_MS = 50;

/** Resume the stored seat, unless the URL has another code. Otherwise join with the URL's code, or ask for one. */
export function start(root: HTMLElement): void {
  root.className = 'pupil';
  const code = new URLSearchParams(location.hash.split('?')[1]).get('code') ?? '';
  const seat = keptSeat();
  if (seat !== null && (code === '' || code === seat.code)) return void attend(root, seat);
  // Stored photos without a seat are left over. With a seat they stay, because the other code may just be mistyped.
  if (seat === null) forgetPhotos();
  if (code === '') ask(root, '', '');
  else void join(root, code);
}

function ask(root: HTMLElement, code: string, problem: string): void {
  root.dataset.state = 'code';
  render(<CodeForm code={code} problem={problem} onJoin={(typed) => void join(root, typed)} />, root);
}

/** Exchange a code for a seat, or ask again if that fails. */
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
    void attend(root, { code, token });
  } catch (error) {
    if (!(error instanceof GatewayError)) throw error;
    ask(root, code, error.code === 'unreachable' ? NO_CONNECTION_TEXT : asSentence(error.message));
  }
}

async function attend(root: HTMLElement, seat: KeptSeat): Promise<void> {
  // A reload after the end of the lesson must not try its code again.
  history.replaceState(null, '', '#/join');
  const crashed = await crashedEngines();
  const api = new GatewayApi(BASE, seat.token);
  let following = new AbortController();
  let isDrawPending = false;
  const draw = (): void => {
    isDrawPending = false;
    const { view, deleted } = phone;
    if (deleted !== null) following.abort();
    root.dataset.step = view?.step ?? 'join';
    root.dataset.state = deleted === null ? (view?.state ?? 'joining') : 'over';
    // This is the round of the last model that the phone has tried on its photos.
    root.dataset.round = String(phone.checked?.view.round ?? '');
    render(<Seated phone={phone} />, root);
  };
  const drawSoon = (): void => {
    if (!isDrawPending) setTimeout(draw, DRAW_AFTER_MS);
    isDrawPending = true;
  };
  const makeClient = (onChange: () => void): LessonClient => new LessonClient(api, crashed, onChange);
  const phone = new Phone(seat, new Reporter(api.fetchFrom), makeClient, drawSoon);
  // A request from before the phone was locked may never be answered, so the page does not wait for it.
  const followAfresh = (): void => {
    following.abort();
    following = new AbortController();
    const { signal } = following;
    const onError = (error: GatewayError): void => {
      if (!signal.aborted) phone.onError(error);
    };
    void follow('lesson/phone', seat.token, PhoneView, { onView: (view) => phone.onView(view), onError }, signal);
  };
  document.addEventListener('visibilitychange', () => {
    // Only a reload helps a stuck phone, for example after another tab has taken over its seat.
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
    askToKeepScreenOn();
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
