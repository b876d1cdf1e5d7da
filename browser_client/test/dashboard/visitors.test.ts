// @vitest-environment happy-dom
/** The pages of runs with a website's visitors, and of protected runs. */
import { describe, expect, test } from 'vitest';
import { all, click, one, textOf, texts, useDom, withText } from '../dom';
import { Story, USERS } from './story';
import { attributes, figures, has, lengths, lines, numbers, redraw, reply, table, visit, WATCHER } from './visit';

useDom();

const RUN = '#/runs/shop';

describe('a run with visitors', () => {
  const head = (answers: number) => ({ answers, trusted: 6, doubted: 2, first_removable: 1 });
  const begun = (has_held_out = false): Story =>
    new Story().start(
      { rounds: 1_000_000, images_per_user: 100, strategy: 'class-sums', visitors: { places: 2, has_held_out } },
      { users: 2, head: { ...head(0), classes: 3, features: 4 } },
    );

  /** Add a round. Visitors report their totals of [examples, corrections]. */
  function answer(story: Story, round: number, totals: Record<string, [number, number]>): Story {
    const places = [1, 2].map((place) => `place-${place}-r${round}`);
    story.plan(round, places, { quorum: 1 });
    Object.entries(totals).forEach(([client, [judged, corrected]], index) => {
      story.submit(round, places[index]!, { judged, corrected }, { client });
    });
    return story.close(round).publish(round, { head: head(100 * round) });
  }

  /** 80 examples with 32 corrections in round 1, and 60 with 6 in round 2. */
  const twoRounds = (): Story => answer(answer(begun(), 1, { kim: [30, 12], lee: [50, 20] }), 2, { kim: [90, 18] });

  test('shows what they report, and counts each example once', async () => {
    await visit(RUN, twoRounds());
    expect(figures('#quality')).toEqual([
      '90% | right on 60 new examples in round 2, as visitors report',
      '2 | visitors',
      '140 | new examples',
      '38 | corrections',
      '2 | rounds completed',
    ]);
    expect(lines('#quality .alternatives li')).toEqual(['Round 2 90%', 'Round 1 60%']);
    expect(table('#quality .unseen tbody')).toEqual(['1 | 60%', '2 | 90%']);
    expect(table('#rounds table')).toEqual([
      'Round | New examples | Corrections | Updates | Duration | ',
      'Round 2 on pages | 60 | 6 | 1 / 2 | 9.0 s | Take out',
      'Round 1 | 80 | 32 | 2 / 2 | 9.0 s | Use this model Take out',
    ]);
    expect(table('#visitor-list tbody')).toEqual(['lee | 50 | 20 | Take out', 'kim | 90 | 18 | Take out']);
    expect(numbers('#visitors > p')).toEqual([2, 200, 6, 2]);
    await visit(`${RUN}/rounds/1`, twoRounds());
    expect(figures('.first-leads')).toEqual([
      '60% | right on 80 new examples in round 1, as visitors report',
      '80 | new examples',
      '32 | corrections',
    ]);
  });

  test.each([
    { button: () => withText('#visitors button', 'Go back'), request: ['back', { round: 1 }] },
    { button: () => withText('#visitors button', 'Start over'), request: ['back', { round: 0 }] },
    { button: () => withText('#rounds button', 'Use this model'), request: ['back', { round: 1 }] },
    { button: () => withText('#rounds button', 'Take out'), request: ['removals', { rounds: [2] }] },
    { button: () => withText('#visitor-list button', 'Take out'), request: ['removals', { visitors: ['lee'] }] },
  ])('sends $request only after the person has agreed', async ({ button, request: [path, body] }) => {
    const { posted } = await visit(RUN, twoRounds());
    for (const agrees of [false, true]) {
      await click(button());
      await reply(agrees);
      expect(posted).toEqual(agrees ? [[`runs/shop/${path}`, body]] : []);
    }
    expect(texts('[role=status] .banner')).toEqual(['Done.']);
  });

  test('shows only the response to the last command', async () => {
    await visit(RUN, twoRounds());
    for (const card of ['#rounds', '#visitor-list']) {
      await click(withText(`${card} button`, 'Take out'));
      await reply(true);
      expect(all('[role=status] .banner').map((banner) => `#${banner.closest('.card')!.id}`)).toEqual([card]);
    }
  });

  test('gives a watcher a command instead of buttons, and neither after its end', async () => {
    const story = twoRounds();
    const page = await visit(RUN, story, { me: WATCHER });
    expect([has('.card .mini'), texts('#visitors > .lead code')]).toEqual([
      false,
      ['fedbus round start shop --from 1'],
    ]);
    story.finish('cancelled');
    await redraw(page);
    expect(['#visitors code', '#embed'].filter(has)).toEqual([]);
  });

  test('marks a visitor who was taken out until they return, and does not go back to their labels', async () => {
    const story = twoRounds()
      .plan(3, [], { without: { visitors: ['lee'] } })
      .close(3)
      .publish(3, { head: head(90) });
    const page = await visit(RUN, story);
    expect(table('#visitor-list tbody')).toEqual(['lee taken out | 50 | 20 | ', 'kim | 90 | 18 | Take out']);
    expect(lines('#rounds tbody th')).toEqual(['Round 3 on pages takes out lee', 'Round 2', 'Round 1']);
    expect(texts('#visitors > header button')).toEqual(['Start over']);
    await click('Use this model');
    expect(texts('.ask-first .danger')).toEqual(['Use it anyway']);
    await reply(false);
    story
      .plan(4, ['place-1-r4'], { quorum: 1 })
      .submit(4, 'place-1-r4', { judged: 55, corrected: 21 }, { client: 'lee' });
    await redraw(page);
    expect(table('#visitor-list tbody')[0]).toBe('lee | 55 | 21 | Take out');
  });

  test('is about the model on the pages while a worse one is held back', async () => {
    const story = begun(true).score(0, { accuracy: 0.5 });
    answer(story, 1, { kim: [30, 12] }).score(1, { accuracy: 0.8 });
    answer(story, 2, { lee: [50, 20] }).score(2, { accuracy: 0.3 });
    await visit(RUN, story);
    expect(lines('#rounds tbody th')).toEqual(['Round 2 held back', 'Round 1 on pages']);
    expect([texts('#quality .leading dd'), numbers('#run-status .lead')]).toEqual([['80.0%'], [2, 1]]);
    expect(texts('#visitors > header button')).toEqual(['Go back to round 1', 'Start over']);
    expect(texts('#downloads code')).toEqual(['fedbus model export shop --round 1 -o model']);
    await click('Use this model');
    expect(texts('.ask-first .danger')).toEqual(['Use it anyway']);
    await reply(false);
  });

  test('keeps the code for the page open when the first visitor comes', async () => {
    const story = begun().plan(1, ['place-1-r1'], { quorum: 1 });
    const page = await visit(RUN, story);
    expect([texts('.grid .key li'), has('#visitor-list'), has('#visitors > header button')]).toEqual([
      ['1 free'],
      false,
      false,
    ]);
    story.submit(1, 'place-1-r1', { judged: 5, corrected: 1 }, { client: 'kim' });
    await redraw(page);
    expect([has('#embed[open]'), has('#visitor-list')]).toEqual([true, true]);
    await visit(RUN, story);
    expect(has('#embed[open]')).toBe(false);
  });
});

describe('a protected run', () => {
  const HELPERS = ['own', 'north'];
  const begun = (): Story =>
    new Story()
      .start({ protection: { helpers: HELPERS, min_users: 2 } })
      .label()
      .evaluate(0);

  function join(story: Story, helper: string): Story {
    const key = helper[0]!.repeat(43);
    const terms = { min_users: 2, noise: 1.25, max_participations: 5, max_staleness: 0, epsilon: 8, delta: 0.001 };
    const statement = JSON.stringify({
      version: 1,
      run: 'shop',
      config: '0'.repeat(64),
      helper,
      seal_key: key,
      ...terms,
    });
    return story.add('helper.joined', { helper, signed: { key, statement, signature: 's'.repeat(86) } });
  }

  function closed(): Story {
    const story = HELPERS.reduce(join, begun()).plan(1, USERS, { protection: { clip_norm: 0.375, participations: 1 } });
    for (const user of USERS) story.submit(1, user);
    return story.close(1);
  }

  function completed(unclipped: number | null): Story {
    const story = closed().add('seals.checked', { round: 1, helper: 'north', bad: ['cy'] }, 2);
    story.add('seals.checked', { round: 1, helper: 'own' });
    for (const helper of HELPERS) story.add('masks.summed', { round: 1, helper }, 4);
    const privacy = { noise: 1.25, clip_norm: 0.375, epsilon: 2, delta: 0.001, unclipped, accuracy: 0.64, loss: 1.7 };
    return story.publish(1, { privacy }).evaluate(1);
  }

  test('names the helpers that it waits for, with the commands that start them', async () => {
    const story = begun();
    const page = await visit(RUN, story);
    expect(texts('.helpers code')).toEqual([
      'fedbus helper --name own',
      'fedbus helper --name north --gateway URL --token TOKEN',
    ]);
    join(story, 'north');
    await redraw(page);
    expect([texts('.helpers .chip'), texts('.helpers code')[1]]).toEqual([
      ['has not joined', 'joined'],
      'n'.repeat(43),
    ]);
    expect(textOf(one('#run-status h2'))).toMatch(/helper own to/);
    await visit(RUN, closed().add('seals.checked', { round: 1, helper: 'own' }));
    expect(texts('.helpers .chip')).toEqual(['joined', 'awaited']);
  });

  test('shows the budget that it has spent, and no figures of single users', async () => {
    await visit(RUN, completed(0.85));
    expect([numbers('.budget'), lengths('#privacy .fill', 'width')]).toEqual([[2, 8], [25]]);
    expect(figures('#privacy')).toEqual([
      '0.001 | δ',
      '1.25 | noise multiplier',
      '0.375 | clip norm',
      '≥ 2 | users in a sum',
    ]);
    expect(figures('#quality')).toEqual([
      '67.8% | accuracy on test images',
      'ε = 2 | privacy spent',
      '1 / 5 | rounds completed',
      '22 s | for a typical round',
    ]);
    expect(table('#rounds table')).toEqual([
      'Round | Test images | Loss | Updates | Rejected | ε so far | Duration',
      'Round 1 best | 67.8% | 1.250 | 2 / 3 | 1 | 2 | 22 s',
    ]);
    expect(texts('#clients thead th')).toEqual(['Device', 'Updates', 'Current tasks']);
    await visit(`${RUN}/rounds/1/users/bo`, completed(0.85));
    expect([has('#masked'), texts('.figure dd'), has('.chart')]).toEqual([true, ['4.0 s', '1.5 kB'], false]);
  });

  test('times the steps of its helpers, and shows means only if their noise allows', async () => {
    await visit(`${RUN}/rounds/1`, completed(0.85));
    expect(table('#helper-steps tbody')).toEqual([
      'own | after 3.0 s | after 7.0 s',
      'north | after 2.0 s | after 11 s',
    ]);
    expect([numbers('#helper-steps .lead'), texts('#refused tbody th')]).toEqual([[1], ['cy']]);
    expect(figures('#means')).toEqual([
      '64% | accuracy on own images before',
      '1.7 | last training loss',
      '85% | updates within the clip norm',
    ]);
    expect(figures('.first-leads')).toEqual([
      '67.8% +10.0 | accuracy on test images after this round',
      '2 | privacy spent (ε) after this round',
      '0.375 | size limit of an update (clip norm)',
    ]);
    expect(new Set(attributes('.track i', 'data-part'))).toEqual(new Set(['waited']));
    await visit(`${RUN}/rounds/1`, completed(null));
    expect([has('#means'), figures('#means')]).toEqual([true, []]);
  });
});
