// @vitest-environment happy-dom
/** What the teacher's page and a pupil's phone show, and what their buttons send. */
import { h, render } from 'preact';
import { afterEach, describe, expect, test, vi } from 'vitest';
import type { Phone } from '../../src/lesson/phone/phone';
import { Seated } from '../../src/lesson/phone/screens';
import { start } from '../../src/lesson/teacher/start';
import type { PhoneView, RoundResult, TeacherView } from '../../src/schemas/generated/lesson';
import { all, click, enter, one, show, textOf, texts, useDom } from '../dom';
import { answerQuestion, lost, refusal, ScriptedServer, submit, wait } from '../scripted';

useDom();

describe('the teacher’s page', () => {
  const round = (right: number, more: Partial<RoundResult> = {}): RoundResult => {
    return { right, of: 20, guesses: [], changes: [], ignored: [], cheating: 'none', is_defended: false, ...more };
  };
  const FIRST: TeacherView = {
    tag: 'now',
    addresses: ['http://laptop.invalid/', 'http://other.invalid/'],
    code: '123456',
    things: ['cup', 'pen', 'key'],
    step: 'join',
    is_over: false,
    phones: [],
    photos: [],
    test_photos: [],
    rounds: [round(5)],
    training: 'stopped',
    is_in_round: false,
    problem: '',
    cheating: 'none',
    saboteurs: 2,
    shouting: 0,
    revealed: [],
    loudness: 5,
    is_defended: false,
    updates: 7,
    update_bytes: 1_000,
    deleted: null,
  };
  let server: ScriptedServer;
  let root: HTMLElement;
  let view: TeacherView;
  let respond: (response: unknown) => void;

  /** Answer the page's waiting request with a changed view. */
  async function change(changes: Partial<TeacherView>): Promise<void> {
    view = { ...view, ...changes, tag: `${view.tag}x` };
    server.answers[`lesson?after=${view.tag}`] = () => new Promise((resolve) => (respond = resolve));
    respond(view);
    await wait();
  }

  async function open(changes: Partial<TeacherView> = {}): Promise<void> {
    view = FIRST;
    server = new ScriptedServer({
      'lesson?after=': () => new Promise((resolve) => (respond = resolve)),
      'lesson/orders': {},
    });
    history.replaceState(null, '', '#/lesson?token=secret');
    root = document.body.appendChild(document.createElement('div'));
    start(root);
    await vi.waitFor(() => expect(server.requests).toHaveLength(1));
    await change(changes);
  }

  afterEach(() => render(null, root));

  const orders = (): unknown[] => server.got('lesson/orders');
  const screen = (): string | undefined => one('.teacher').dataset.step;

  test('hides its token from the projector, and stops asking once that is refused', async () => {
    await open();
    expect([location.hash, screen()]).toEqual(['#/lesson', 'join']);
    respond(refusal('token'));
    await wait();
    await wait(5_000);
    expect([screen(), server.requests.length]).toEqual(['locked', 2]);
  });

  test('reports an outage, and takes that back although the lesson has not changed', async () => {
    await open();
    respond(Promise.resolve().then(lost));
    await wait();
    expect(all('footer .problem')).toHaveLength(1);
    await wait(500);
    respond(view);
    await wait();
    expect([all('footer .problem'), server.got('lesson?after=').length]).toEqual([[], 2]);
  });

  test.each([
    [['mug', 'pen', 'key'], false],
    [['pen', 'cup', 'key'], true],
    [['cup', 'pen'], true],
  ])('asks before the things become %j only if that deletes the model (%s)', async (things, asks) => {
    await open();
    await click('Change the things');
    if (things.length < 3) await click(one('[aria-label="Remove thing 3"]'));
    for (const [index, name] of things.entries()) await enter(all('.things input')[index]!, name);
    await submit();
    if (asks) await answerQuestion(false);
    expect([orders(), screen()]).toEqual(asks ? [[], 'setup'] : [[{ type: 'open', things }], 'join']);
  });

  test('opens a lesson with two to five things that all have names', async () => {
    await open({ things: [] });
    expect(all('[aria-label^=Remove]')).toEqual([]);
    for (const _ of [3, 4, 5]) await click('+ another thing');
    await submit();
    expect([all('.things input').length, texts('.things > button'), orders()]).toEqual([5, [], []]);
  });

  test('keeps the chosen address for latecomers', async () => {
    await open();
    await enter(one('select'), FIRST.addresses[1]!);
    await change({ step: 'photos' });
    expect(texts('header > button')).toEqual(['Late? other.invalid/123456']);
  });

  test('counts the phones by state, and names those that are blocked', async () => {
    const states = ['away', 'blocked', 'photos', 'photos', 'ready', 'learning', 'learning', 'sent'] as const;
    const phones = states.map((state, index) => ({ animal: `Otter${index}`, state }));
    await open({ step: 'photos', phones, photos: [10, 30] });
    expect(texts('.dots p span')).toEqual(['3 not ready', '1 ready', '2 learning', '1 sent', '1 asleep']);
    expect([texts('h2')[0], textOf(one('footer .problem')).match(/Otter\d/g)]).toEqual([
      '4 of 8 phones ready',
      ['Otter1'],
    ]);
    expect(all('.counts li').map(({ style }) => style.getPropertyValue('--share'))).toEqual(['0.25', '0.75', '0']);
  });

  test('draws the scores, the guesses for its test photos, and the changes', async () => {
    const last = round(9, { of: 10, guesses: [1, 0, 0], changes: [1, 2, 3, 8], ignored: [3] });
    const test_photos = [2, 0, 1].map((thing) => ({ id: `photo${thing}`, thing }));
    await open({ step: 'cheat', rounds: [round(5), round(0, { of: 0 }), round(15), last], test_photos });
    expect([texts('.score'), one('polyline').getAttribute('points')]).toEqual([['9 of 10 right'], '0,75 40,25 60,10']);
    expect(texts('.guesses li')).toEqual(['✓ cup', '✗ cup', '✗ pen']);
    expect(all('.changes i').map(({ style }) => style.height)).toEqual(['12.5%', '25%', '37.5%', '100%']);
    expect([all('.changes i').indexOf(one('[data-ignored=true]')), textOf(one('.changes p'))]).toEqual([
      3,
      expect.stringContaining('4.0 ×'),
    ]);
  });

  test('sends the orders of a button in turn, and none after a refused one', async () => {
    await open({ step: 'cheat' });
    server.answers['lesson/orders'] = ({ type }: { type: string }) => (type === 'defend' ? refusal('busy') : {});
    await click('Choose 2 saboteurs');
    await wait();
    expect(orders()).toEqual([
      { type: 'train', training: 'stopped' },
      { type: 'defend', is_defended: false },
    ]);
    expect(texts('footer .problem')).toEqual(['It is refused.']);
  });

  test('marks only the cheating of the present saboteurs', async () => {
    const rounds = [round(19), round(4, { cheating: 'loud' }), round(18)];
    await open({ step: 'cheat', rounds });
    await change({ cheating: 'quiet' });
    await change({ rounds: [...rounds, round(17, { cheating: 'quiet' })] });
    expect(all('[data-mark]').map((mark) => mark.getAttribute('data-mark'))).toEqual(['quiet']);
  });

  test('deletes the lesson only after a question, and then lists what is gone', async () => {
    await open({ step: 'end' });
    for (const agrees of [false, true]) {
      await click('End the lesson');
      await answerQuestion(agrees);
      expect([orders(), screen()]).toEqual(agrees ? [[{ type: 'end' }], 'deleting'] : [[], 'end']);
    }
    await change({ things: [], deleted: { updates: 7, models: 3, test_photos: 2, phones: 5, bytes: 9 } });
    expect(texts('.receipt li').map((text) => /\d/.exec(text)![0])).toEqual(['7', '3', '2', '5']);
    await click('Start a new lesson');
    expect(screen()).toBe('setup');
  });
});

describe('a pupil’s phone', () => {
  const VIEW = {
    animal: '🦦 Otter',
    things: ['cup', 'pen'],
    step: 'train',
    cheating: 'none',
    may_cheat: 'none',
    sent: 3,
    update_bytes: 2_000,
    loudness: 5,
  };

  function draw(counts: number[], view: Partial<PhoneView> = {}, more: (phone: Phone) => object = () => ({})): Phone {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    vi.stubGlobal('createImageBitmap', () => new Promise(() => undefined));
    const photos = VIEW.things.flatMap((thing, at) =>
      Array.from({ length: counts[at]! }, () => ({ thing, jpeg: new Blob() })),
    );
    const state = { view: { ...VIEW, ...view }, counts, photos, problem: '', loaded: 0, cheats: 'none' };
    const empty = { deleted: null, checked: null, score: null, tried: null, notice: null };
    const phone = { ...state, ...empty, wish: vi.fn(), remove: vi.fn(), end: vi.fn() } as unknown as Phone;
    Object.assign(phone, more(phone));
    show(() => h(Seated, { phone }));
    return phone;
  }

  test.each([
    [[10, 4], ['✓ 10', '4 / 5'], 'false', 2],
    [[9, 5], ['✓ 9', '✓ 5'], 'true', 4],
  ])('with %j photos is done only if each thing has five, and takes no eleventh', (counts, shown, isDone, buttons) => {
    draw(counts, { step: 'photos' });
    expect([texts('.thing h2 span'), one('.done').dataset.done, all('[type=file]').length]).toEqual([
      shown,
      isDone,
      buttons,
    ]);
  });

  test.each([
    [0, ['', '', '']],
    [2, ['', '✗', '✓']],
  ])('marks after round %i only the photos that a trained model has checked', (round, marks) => {
    draw([2, 1], {}, ({ photos }) => ({ checked: { view: { round }, photos: photos.slice(1), right: [false, true] } }));
    expect(all('.thing li').map((item) => texts('[data-right]', item).join())).toEqual(marks);
    expect(textOf(one('.progress'))).toContain('6.0 kB');
  });

  test('shows the probability of each thing, whatever the order of the guesses', () => {
    const guesses = [0.8, 0.2].map((share, rank) => ({ index: 1 - rank, share }));
    draw([1, 1], { step: 'try' }, () => ({ tried: { jpeg: new Blob(), guesses } }));
    expect([texts('.tried p bdi'), texts('.tried li')]).toEqual([['pen'], ['cup 20%', 'pen 80%']]);
  });

  test.each<[Partial<PhoneView>, string, string[]]>([
    [{ cheating: 'loud' }, 'none', []],
    [{ cheating: 'quiet', may_cheat: 'quiet' }, 'quiet', ['none']],
    [{ cheating: 'quiet', may_cheat: 'quiet' }, 'none', ['quiet']],
    [{ cheating: 'loud', may_cheat: 'loud' }, 'quiet', ['loud', 'none']],
    [{ cheating: 'loud', may_cheat: 'loud' }, 'loud', ['quiet', 'none']],
    [{ cheating: 'loud', may_cheat: 'loud', is_forced: true }, 'loud', []],
  ])('with %j that cheats "%s" can wish for %j', async (view, cheats, wishes) => {
    const phone = draw([1, 1], { step: 'cheat', ...view }, () => ({ cheats }));
    for (const button of all('.secret button')) await click(button);
    expect(vi.mocked(phone.wish).mock.calls.flat()).toEqual(wishes);
    expect(texts('.secret bdi')).toEqual(['cup', cheats === 'none' ? 'cup' : 'pen']);
  });

  test.each([false, true])('removes a photo, or all of them, only if the pupil agrees (%s)', async (agrees) => {
    const phone = draw([2, 1], {}, () => ({ isOffline: true }));
    for (const button of [one('[aria-label="Remove photo 2 of cup"]'), 'Delete my photos']) {
      await click(button);
      await answerQuestion(agrees);
    }
    const removed = vi.mocked(phone.remove).mock.calls.map(([photo]) => phone.photos.indexOf(photo));
    expect([removed, vi.mocked(phone.end).mock.calls.length]).toEqual(agrees ? [[1], 1] : [[], 0]);
  });
});
