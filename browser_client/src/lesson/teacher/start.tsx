/**
 * Starts the teacher's page of a lesson. The page is made for a projector, and shows the screen of the lesson's current
 * step.
 */
import { type JSX, render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { asSentence } from '../../dashboard/format';
import { Problem } from '../../dashboard/parts/elements';
import { GatewayApi, GatewayError, REFUSAL_CODES } from '../../gateway/api';
import { anything } from '../../schemas/checks';
import { STEPS, TeacherView } from '../../schemas/generated/lesson';
import { follow } from '../follow';
import { End, EndButtons, Receipt } from './end';
import { type Action, guideOf } from './guide';
import { Join, Latecomers, Setup } from './opening';
import { Photos } from './photos';
import { obstacleOf } from './readiness';
import { type Lesson, Screen } from './screen';
import { TestPhotos } from './test_photos';
import { DefenceSwitch, Training, Try } from './training';
import './style.css';

const TOKEN_KEY = 'fedbus.lesson.teacher';
const UNREACHABLE_TEXT =
  'The lesson does not answer. Is “fedbus lesson” still running on this laptop? This page keeps trying.';
const NO_ANSWER_TEXT = 'The lesson did not answer. If nothing changes, try again.';
const SCREENS = { join: Join, photos: Photos, train: Training, try: Try, cheat: Training, end: End };

export function start(root: HTMLElement): void {
  const token = new URLSearchParams(location.hash.split('?')[1]).get('token');
  // Remove the teacher's token from the address bar, which the whole class sees on the projector.
  history.replaceState(null, '', '#/lesson');
  if (token) localStorage.setItem(TOKEN_KEY, token);
  const api = new GatewayApi(new URL('.', location.href).href, localStorage.getItem(TOKEN_KEY) ?? '');
  render(<Page api={api} />, root);
}

/**
 * Choose the screen. A lesson begins with `Setup`, where the teacher names the things. Its steps follow. Ending the
 * lesson deletes its data, and `Receipt` lists them. A new lesson can then be set up.
 */
function Page({ api }: { api: GatewayApi }): JSX.Element {
  // The page notes `since` whenever the cheating is switched on.
  const [{ view, since }, setFollowed] = useState({ view: null as TeacherView | null, since: 0 });
  // `failure` says why the state cannot be loaded, and `refusal` why the teacher's last command has failed.
  const [failure, setFailure] = useState<GatewayError | null>(null);
  const [refusal, setRefusal] = useState('');
  // While `following`, the server's state decides the screen. `naming` shows the setup although the server still has a
  // lesson. `ending` lasts from the teacher's command to end the lesson until the server reports the deletion as done.
  const [mode, setMode] = useState<'following' | 'naming' | 'ending'>('following');
  useEffect(() => {
    const onView = (next: TeacherView): void => {
      setFailure(null);
      // Ending a lesson deletes its data. `is_over` is true meanwhile, and afterwards `deleted` lists what is gone.
      if (next.deleted !== null) setMode((before) => (before === 'ending' ? 'following' : before));
      setFollowed((before) => {
        const hasNewSaboteurs = before.view?.cheating === 'none' && next.cheating !== 'none';
        return { view: next, since: hasNewSaboteurs ? before.view!.rounds.length : before.since };
      });
    };
    if (api.token !== '') void follow('lesson', api.token, TeacherView, { onView, onError: setFailure });
  }, []);

  if (api.token === '' || REFUSAL_CODES.includes(failure?.code ?? '')) {
    return (
      <Screen step="locked" title="This page needs the teacher’s link">
        <p>
          Open the link that <code>fedbus lesson</code> printed when it started. Each start has a new link.
        </p>
        <p>Pupils join with the code on the projector.</p>
      </Screen>
    );
  }
  const failureText = failure === null ? '' : sentenceOf(failure);
  if (view === null) return <Screen step="loading" title="Opening the lesson…" problem={failureText} />;
  if (view.is_over || mode === 'ending') {
    return (
      <Screen step="deleting" title="Deleting everything…">
        <p>This takes some seconds. Leave the laptop on until this page lists what it has deleted.</p>
        <p class="soft">
          If you have stopped <code>fedbus lesson</code> yourself, no list follows. If nothing happens for a minute,
          look at its window.
        </p>
      </Screen>
    );
  }

  const attempt: Lesson['attempt'] = async (work) => {
    setRefusal('');
    try {
      await work();
      return true;
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setRefusal(error.code === 'unreachable' ? NO_ANSWER_TEXT : sentenceOf(error));
      return false;
    }
  };
  const send: Lesson['send'] = (...orders) =>
    attempt(async () => {
      for (const order of orders) await api.post('lesson/orders', order, anything);
    });
  const lesson: Lesson = { view, since, api, attempt, send, problem: failureText || refusal };
  if (view.deleted !== null && mode !== 'naming')
    return <Receipt deleted={view.deleted} onNew={() => setMode('naming')} />;
  if (view.things.length === 0 || mode === 'naming') return <Setup {...lesson} onDone={() => setMode('following')} />;
  return <Step {...lesson} onRename={() => setMode('naming')} onEnded={() => setMode('ending')} />;
}

const sentenceOf = (error: GatewayError): string =>
  error.code === 'unreachable' ? UNREACHABLE_TEXT : asSentence(error.message);

/**
 * Draw the frame around a step's screen. `DefenceSwitch` turns robust aggregation on or off. It belongs to the step
 * "cheat", but also appears in "train" while it is on, so that the teacher can turn it off there.
 */
function Step(props: Lesson & { onRename: () => void; onEnded: () => void }): JSX.Element {
  const { view, send } = props;
  const { step } = view;
  const { title, say, next, others } = guideOf(view, props.since);
  const Content = SCREENS[step];
  // The main button is recognised by its label. Its key stays the same, so that it keeps the focus when that changes.
  const button = ({ label, orders }: Action): JSX.Element => (
    <button
      key={label === next?.label ? 'next' : label}
      type="button"
      class={label === next?.label ? 'next' : 'quiet'}
      // Unlike `disabled`, this keeps the keyboard's focus on the button during a round.
      aria-disabled={orders.length === 0}
      onClick={() => void send(...orders)}
    >
      {label}
    </button>
  );
  return (
    <div class="teacher" data-step={step}>
      <header>
        <nav aria-label="Steps">
          {STEPS.map((name, index) => (
            <button
              key={name}
              type="button"
              aria-current={name === step && 'step'}
              onClick={() => void send({ type: 'step', step: name })}
            >
              <b>{index + 1}</b> {name}
            </button>
          ))}
        </nav>
        {step !== 'join' && step !== 'end' && <Latecomers {...props} />}
      </header>
      <main>
        <div class="headline">
          <h1>{title}</h1>
          {(step === 'cheat' || (step === 'train' && view.is_defended)) && <DefenceSwitch {...props} />}
        </div>
        <Content {...props} />
      </main>
      <footer>
        {/* `obstacleOf` says what keeps phones or the whole class from training, if anything. */}
        <Problem>{props.problem || obstacleOf(view)}</Problem>
        <p class="say" role="status">
          <b>Say</b> <span>{say}</span>
        </p>
        <div class="buttons">
          {(step === 'join' || step === 'photos') && (
            <button type="button" class="quiet" onClick={props.onRename}>
              Change the things
            </button>
          )}
          {(step === 'photos' || step === 'train') && <TestPhotos {...props} />}
          {others.map(button)}
          {next === null ? <EndButtons {...props} /> : button(next)}
        </div>
      </footer>
    </div>
  );
}
