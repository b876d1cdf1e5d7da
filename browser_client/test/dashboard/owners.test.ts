// @vitest-environment happy-dom
/** The page of a run whose owners label their own photos, and come on different days. */
import { expect, test } from 'vitest';
import { ownerNames } from '../../src/dashboard/owners/names';
import { all, click, one, textOf, texts, useDom } from '../dom';
import { Story } from './story';
import { has, lines, redraw, reply, table, visit, WATCHER } from './visit';

useDom();

const RUN = '#/runs/shop';
const started = (sites: string[]): Story =>
  new Story().start({ sites, rounds: 1_000, strategy: 'class-sums', labelling: { provider: 'model' } });
const states = (byName: Record<string, string>): object[] =>
  Object.entries(byName).map(([site, state]) => ({ site, state }));
const button = (caption: string): HTMLButtonElement =>
  all<HTMLButtonElement>('button').find((found) => textOf(found) === caption)!;

/** Add a round in which one owner sends. The model has the sums of the sites `inModel`. */
function sends(story: Story, round: number, user: string, inModel = [user]): Story {
  const head = { answers: 40 * inModel.length, trusted: 0, doubted: 0, first_removable: 0, sites: inModel };
  story.add('user.joined', { user }).plan(round, [user], { quorum: 1 });
  return story.submit(round, user, { trained_images: 40 }).close(round).publish(round, { head });
}

test.each([
  ["Anna's shop\n Lyon ,\n\nGroß-Müller & Søn", ['annas-shop', 'Lyon', 'gross-muller-son'], ''],
  [`${'a'.repeat(39)} b`, ['a'.repeat(39)], ''],
  ['Магазин 1', [''], 'a to z'],
  ['a b\na-b', ['a-b', 'a-b'], 'two owners'],
])('the owners %j are named %j', (typed, names, problem) => {
  expect(ownerNames(typed).names).toEqual(names);
  expect(ownerNames(typed).problem).toMatch(problem || /^$/);
});

test('says how far each owner has come, without a command or a warning about closed tabs', async () => {
  const story = started(['a', 'b', 'c', 'd', 'e', 'f', 'g']);
  for (const [index, user] of ['c', 'e', 'f'].entries()) sends(story, index + 1, user, ['c', user]);
  const problems = { b: 'undecided', d: 'few_photos', e: 'declined', g: 'declined' };
  for (const [user, problem] of Object.entries(problems)) story.add('user.joined', { user, problem });
  const obstacles = [{ kind: 'site', problem: 'waiting for a: it must run fedbus site join' }];
  await visit(RUN, story, {
    sites: states({ a: 'away', b: 'connected', c: 'away', f: 'revoked' }),
    'runs/shop/status': { obstacles: [], agents: [], runs: [{ run: 'shop', obstacles }] },
  });
  expect(texts('.owners .chip')).toEqual([
    ...['has not opened the link', 'has joined', 'has sent', 'too few photos'],
    ...['withdrawn', 'revoked', 'has refused'],
  ]);
  expect(lines('[data-site=c] .standing')[0]).toMatch(/Mar, \d\d:\d\d · in model 3 · 40 photos$/);
  expect(lines('.owner:has(.here)')).toEqual(['b here now']);
  expect(lines('#sites, #run-status').join()).not.toContain('fedbus');
  expect(one('#run-status').dataset.state).toBe('done');
});

test('counts the sums of earlier rounds as part of the newest model, unless it has left them out', async () => {
  const story = started(['Cara', 'anna', 'ben']);
  sends(story, 1, 'Cara');
  sends(story, 2, 'anna', ['Cara', 'anna']);
  sends(story, 3, 'ben', ['anna', 'ben']);
  await visit(RUN, story);
  expect(texts('.owners b')).toEqual(['anna', 'ben', 'Cara']);
  expect(texts('.standing').map((text) => text.split(' · ')[1])).toEqual([
    'in model 3',
    'in model 3',
    'not in model 3',
  ]);
  expect(textOf(one('#run-status'))).toContain('It has learned from 80 photos of 2 owners.');
  expect(table('#rounds tbody')[0]).toMatch(/^Model 3 .* ben \| 80 photos of 2 owners/);
  expect(lines('#sites, #run-status, #quality, #subject, #rounds').join()).not.toMatch(/\b(round|site)s?\b/i);
});

test('an ended run says that its scores are of an older model, and of an owner who has left', async () => {
  const story = sends(started(['a', 'b']), 1, 'a');
  const pool = { measure: 'agreement', photos: 40, teacher: 30, own: 40, shared: 38, users: ['a'] };
  const scores = { model: 'a'.repeat(64), images: 40, base: {}, updated: {}, users: ['a'], side_by_side: [pool] };
  story.add('model.evaluated', { round: 1, ...scores });
  sends(story, 2, 'b').add('run.finished', { status: 'cancelled', rounds: 2 });
  await visit(RUN, story);
  expect(textOf(one('#quality'))).toMatch(/^Scores of model 1.*Model 2 is newer, and has no scores\. It leaves out a,/);
  expect(texts('main .chip')[0]).toBe('ended');
});

test.each([
  [{ a: 'away', b: 'away' }, false],
  [{ a: 'connected', b: 'away' }, true],
  [{ a: 'revoked', b: 'away' }, true],
  [{ a: 'revoked', b: 'revoked' }, false],
])('with the owners %j, a next model would be another: %s', async (byName, isOffered) => {
  const story = sends(sends(started(['a', 'b']), 1, 'a'), 2, 'b', ['a', 'b']);
  const { posted } = await visit(RUN, story, { sites: states(byName) });
  await click(button('Make the next model'));
  expect(posted).toEqual(isOffered ? [['runs/shop/rounds', { round: 3 }]] : []);
});

test('replaces a link only after a question, and only for an administrator', async () => {
  const story = started(['a', 'b']).plan(1, ['a', 'b']);
  const links = [{ site: 'b', link: 'http://gateway.test/site.html#token=fb_b', commands: '' }];
  const page = await visit(RUN, story, { 'runs/shop/links': { links } });
  expect(textOf(one('#run-status'))).toMatch(/^No model yet.*as soon as 2 owners have sent/);
  for (const agrees of [false, true]) {
    await click(one('[aria-label="New link for b"]'));
    await reply(agrees);
  }
  await redraw(page);
  expect(page.posted).toEqual([['runs/shop/links', { sites: ['b'], address: 'http://gateway.test/' }]]);
  expect([has('[aria-label="QR code of a"]'), has('[aria-label="QR code of b"]')]).toEqual([false, true]);
  expect(textOf(one('#sites .caution'))).toContain('needs HTTPS');
  await visit(RUN, story, { me: WATCHER });
  expect([all('.owners > li').length, has('#sites button')]).toEqual([2, false]);
});

test('begins with the latest senders among 50 owners and 200 rounds', async () => {
  const names = Array.from({ length: 50 }, (_, index) => `shop${index}`);
  const story = started(names);
  for (let round = 1; round <= 200; round++) sends(story, round, names[round % 30]!);
  await visit(RUN, story);
  expect(texts('.owners b')).toEqual([20, 19, 18, 17, 16, 15, 14, 13].map((index) => `shop${index}`));
  expect(texts('#sites header .soft, #run-status h2')).toEqual(['30 of 50 have sent', 'Model 200 is ready']);
  await click(button('Show all 50 owners'));
  expect(all('.owners > li')).toHaveLength(50);
});
