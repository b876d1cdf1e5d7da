// @vitest-environment happy-dom
/** Tests the buttons on a run's page: their requests, and the tokens that get them. */
import { describe, expect, test } from 'vitest';
import { all, click, enter, fire, one, textOf, texts, useDom, withText } from '../dom';
import { Story, trained } from './story';
import { ADMIN, attributes, has, links, numbers, pause, redraw, reply, visit, watchDownloads, WATCHER } from './visit';

useDom();

const RUN = '#/runs/shop';
const refusal = (): Response => new Response('It is too late. [late]', { status: 409 });
const ended = (): Story => trained(3, { rounds: 3 }).finish();

async function submit(form: string): Promise<void> {
  await fire(one(form), new Event('submit', { cancelable: true }));
  await pause();
}

describe('managing a run', () => {
  const fields = (): HTMLInputElement[] => all('#next-round input');

  test('sends the settings of the next round, and clears them only if they are accepted', async () => {
    for (const isRefused of [true, false]) {
      const { posted } = await visit(RUN, trained(0).plan(1), isRefused ? { 'runs/shop/rounds': refusal() } : {});
      expect(one<HTMLButtonElement>('#next-round button').disabled).toBe(true);
      await enter(fields()[0]!, '0.6');
      await enter(fields()[1]!, '90');
      expect(one<HTMLButtonElement>('#next-round button').disabled).toBe(false);
      expect(texts('#next-round code')).toEqual(['fedbus round start shop --round 2 --quorum 0.6 --deadline 90']);
      await submit('#next-round');
      expect(posted).toEqual([['runs/shop/rounds', { round: 2, quorum: 0.6, deadline_s: 90 }]]);
      expect(fields().map(({ value }) => value)).toEqual(isRefused ? ['0.6', '90'] : ['', '']);
      expect(attributes('#answer', 'data-kind')).toEqual([isRefused ? 'problem' : 'done']);
    }
  });

  test('offers no round that is requested already, or that is beyond the last', async () => {
    await visit(RUN, trained(0).plan(1).add('round.started', { round: 2, fraction: 0.3, quorum: 0.7, deadline_s: 45 }));
    expect([has('#next-round'), numbers('#settled')]).toEqual([false, [2, 30, 70, 45]]);
    await visit(RUN, trained(0, { rounds: 2 }).plan(1));
    expect(has('#next-round')).toBe(true);
    await visit(RUN, trained(0, { rounds: 1 }).plan(1));
    expect([has('#next-round'), has('#settled'), has('#end-run')]).toEqual([false, false, true]);
  });

  test('starts a waiting run, for which a watcher gets the command', async () => {
    const { posted } = await visit(RUN, trained(0));
    await click('Start now');
    await submit('#next-round');
    expect(posted).toEqual(Array(2).fill(['runs/shop/rounds', { round: 1 }]));
    await visit(RUN, trained(0), { me: WATCHER });
    expect([has('#run-status button'), texts('#run-status code')]).toEqual([false, ['fedbus round start shop']]);
  });

  test('ends it only after the person has agreed', async () => {
    const { posted } = await visit(RUN, trained(0));
    await enter(one('#end-run input'), 'wrong data');
    await submit('#end-run');
    await reply(false);
    expect(posted).toEqual([]);
    await submit('#end-run');
    await reply(true);
    expect(posted).toEqual([['runs/shop/cancel', { reason: 'wrong data' }]]);
  });

  test.each([
    { who: 'an administrator', answers: {}, open: ['#steer', '#end-run'], over: ['#delete-run'] },
    {
      who: 'a gateway without a login',
      answers: { me: { ...ADMIN, steers: false } },
      open: ['#steer'],
      over: ['#steer'],
    },
    { who: 'a watcher', answers: { me: WATCHER }, open: [], over: [] },
    { who: 'a file', answers: null, open: [], over: [] },
  ])('has the controls that work for $who', async ({ answers, open, over }) => {
    const story = new Story().start();
    const page = await visit(RUN, story, answers);
    expect(['#steer', '#end-run', '#delete-run'].filter(has)).toEqual(open);
    story.finish('cancelled');
    await redraw(page);
    expect(['#steer', '#end-run', '#delete-run'].filter(has)).toEqual(over);
  });
});

describe('deleting a run', () => {
  const upload = (digit: string, runs: string[]) => ({
    id: digit.repeat(16),
    name: `files ${digit}`,
    files: 1,
    size: 5,
    runs,
    phase: 'over',
    ahead: 0,
  });
  const data = {
    entries: [upload('1', ['shop']), upload('2', ['shop', 'other']), upload('3', ['other'])],
    problem: '',
    max_files: 9,
    max_bytes: 99,
  };
  const request = ['runs/shop/delete', { uploads: ['1'.repeat(16)] }];

  test('takes along only the uploads that no other run uses, after the person has agreed', async () => {
    const page = await visit(RUN, new Story().start().finish('failed'), { data });
    for (const agrees of [false, true]) {
      await click('Delete');
      await pause();
      expect(texts('.ask-first bdi')).toEqual(['files 1', 'files 2']);
      expect(['1', '2'].map((digit) => textOf(withText('.ask-first p', `files ${digit}`)).includes('other'))).toEqual([
        false,
        true,
      ]);
      await reply(agrees);
      expect(page.posted).toEqual(agrees ? [request] : []);
    }
    await redraw(page);
    expect([has('#run-status'), texts('main [role=status]')]).toEqual([false, ['Done.']]);
  });

  test('is tried again with the same uploads after a failure', async () => {
    const page = await visit(RUN, new Story().start().finish('failed'), { data, 'runs/shop/delete': refusal() });
    await click('Delete');
    await pause();
    await reply(true);
    await redraw(page);
    expect(texts('[role=alert]')[0]).toContain('It is too late.');
    await click('Try again');
    expect(page.posted).toEqual([request, request]);
  });

  test('asks nothing if the uploads cannot be listed', async () => {
    const { posted } = await visit(RUN, new Story().start().finish('failed'), { data: refusal() });
    await click('Delete');
    await pause();
    expect([has('.ask-first'), texts('.problem'), posted]).toEqual([false, ['It is too late.'], []]);
  });
});

describe('the downloads of a run', () => {
  test('save the best model and the other files under the name of the run', async () => {
    const paths = ['rounds/2/model.zip', 'rounds.csv', 'report.html', 'report-with-photos.zip'];
    await visit(RUN, ended(), Object.fromEntries(paths.map((path) => [`runs/shop/${path}`, new Response(path)])));
    const saved = watchDownloads();
    for (const button of [withText('#run-status button', 'Download round 2'), ...all('#downloads button')]) {
      await click(button);
      await pause();
    }
    const names = ['round-2-model.zip', ...paths.slice(1)];
    const files = paths.map((path, index) => [`shop-${names[index]}`, path]);
    expect(await saved()).toEqual([files[0], ...files]);
  });

  test.each([
    { rights: ['exports'], labels: [/model/i, /photos/] },
    { rights: ['monitoring'], labels: [/CSV/] },
    { rights: ['report'], labels: [/^Report$/] },
  ])('need their rights: $rights', async ({ rights, labels }) => {
    await visit(RUN, trained(1).finish('cancelled'), { me: { ...WATCHER, rights } });
    expect(texts('#downloads button')).toEqual(labels.map((label) => expect.stringMatching(label)));
    expect(has('#run-status button')).toBe(rights.includes('exports'));
  });

  test('offer no model that has learned nothing, and save no refusal as a file', async () => {
    await visit(RUN, trained(1).finish('completed', { has_learned_nothing: true }), {
      'runs/shop/rounds.csv': refusal(),
    });
    const saved = watchDownloads();
    expect(['#run-status button', '#downloads code'].filter(has)).toEqual([]);
    await click(one('#downloads button'));
    expect([await saved(), texts('#downloads .problem')]).toEqual([[], ['It is too late.']]);
    expect(has('#downloads button[disabled]')).toBe(false);
  });
});

describe('the status of a run', () => {
  const diagnosed = (...obstacles: object[]) => ({
    'runs/shop/status': { obstacles: [], runs: [{ run: 'shop', obstacles }] },
  });
  const fault = { kind: 'agent', problem: 'no aggregator runs', advice: 'start it', command: 'fedbus up' };

  test('names a fault once, with its remedy, and other pages have it as a banner', async () => {
    await visit(RUN, trained(0).plan(1), diagnosed(fault));
    expect([attributes('#run-status', 'data-state'), texts('#run-status code')]).toEqual([['failed'], ['fedbus up']]);
    expect([texts('header.top .chip, .title > .chip'), has('.banner')]).toEqual([['held up', 'held up'], false]);
    await visit(`${RUN}/settings`, trained(0), diagnosed(fault));
    expect(texts('.banner code')).toEqual(['fedbus up']);
  });

  test('leads to training while no device has come, if the token may train', async () => {
    await visit(RUN, trained(0).plan(1));
    expect([texts('.title > .chip'), links('#run-status')]).toEqual([['waiting'], ['#/train']]);
    await visit(RUN, trained(0).plan(1), { me: WATCHER });
    expect(links('#run-status')).toEqual([]);
    await visit(RUN, trained(0).plan(1), { clients: [{ client: 'tab', engine: '', leases: 0 }] });
    expect([texts('.title > .chip'), links('#run-status')]).toEqual([['running'], ['#/train/own/shop']]);
  });

  test('offers a new start after a failure, and says how long a silence has lasted', async () => {
    await visit(RUN, new Story().start().finish('failed', { reason: 'no disk' }));
    expect([texts('#ended bdi'), links('#run-status')]).toEqual([['no disk'], ['#/new?like=shop']]);
    for (const silence of [120, 121]) {
      const story = trained(1).plan(2);
      story.now += 1_000 * (silence - 2);
      await visit(RUN, story);
      expect(textOf(one('#run-status')).includes('fedbus watch shop')).toBe(silence > 120);
    }
  });
});
