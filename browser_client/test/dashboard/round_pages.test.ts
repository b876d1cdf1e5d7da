// @vitest-environment happy-dom
/** The pages below that of a run: a round, a user's task, its audit, the events and the settings. */
import { describe, expect, test, vi } from 'vitest';
import { all, click, enter, fire, one, textOf, texts, useDom, withText } from '../dom';
import { shardWith } from '../vectors';
import { manifestOf, START, Story, trained } from './story';
import { attributes, figures, has, lengths, links, numbers, pause, redraw, table, visit, WATCHER } from './visit';

useDom();

const RUN = '#/runs/shop';
const damaged = { attempt: 'a', code: 'hash', reason: 'it is damaged', client: 'tablet' };

describe('the page of a round', () => {
  test('compares its model with the one before, and accounts for its time and traffic', async () => {
    await visit(`${RUN}/rounds/2`, trained(3));
    expect(figures('.first-leads')).toEqual([
      '75.6% +7.8 | accuracy on test images after this round',
      '90.0% no clear change | accuracy on own images after this round',
      '12 | own images misclassified before',
      '48 | training examples processed, incl. augmented copies',
    ]);
    expect(texts('#story .key li')).toEqual([
      'planning 1.0 s',
      'waiting for clients 8.5 s',
      'training 4.5 s',
      'aggregation 3.0 s',
      'evaluation 4.0 s',
    ]);
    expect(lengths('#story .parts i', 'width')).toEqual([4.8, 40.5, 21.4, 14.3, 19]);
    expect(numbers('#cost')).toEqual([12, 12, 16]);
    expect(table('#classes tbody')).toEqual([
      'Mean | 76.4% | 75.0% | 72.0% | 450',
      'cat | 64.7% | 90.0% | 75.3% | 100',
      'dog | 78.8% | 95.0% | 86.2% | 200',
      'fox | 85.7% | 40.0% | 54.5% | 150',
    ]);
    expect(links('.heading')).toEqual(['#/', RUN, `${RUN}/rounds/1`, `${RUN}/rounds/3`]);
    expect(has('#refused')).toBe(false);
  });

  test.each([
    { phase: 'requested', story: () => trained(0).add('round.started', { round: 1 }) },
    { phase: 'combining updates', story: () => trained(0).plan(1).close(1) },
    { phase: 'unfinished', story: () => trained(0).plan(1).close(1).finish('cancelled') },
    { phase: 'evaluating', story: () => trained(0).train(1) },
    { phase: 'no scores', story: () => trained(0).train(1).add('evaluation.failed', { round: 1, reason: 'why' }) },
    { phase: 'failed', story: () => trained(0).plan(1).add('round.failed', { round: 1, reason: 'why' }) },
    { phase: 'evaluated', story: () => trained(1).finish('cancelled') },
  ])('names its phase: $phase', async ({ phase, story }) => {
    const run = story();
    await visit(`${RUN}/rounds/1`, run);
    expect(texts('.title .chip')).toEqual([phase]);
    expect(links('.run-menu')).toEqual(run.playback.view.finished_at ? [] : [`${RUN}/rounds/2`]);
    expect(has('#classes')).toBe(phase === 'evaluated');
  });

  test('exists up to the last planned round', async () => {
    await visit(`${RUN}/rounds/5`, trained(0));
    expect(links('.run-menu')).toEqual([`${RUN}/rounds/4`]);
    await visit(`${RUN}/rounds/6`, trained(0));
    expect([has('.figures'), numbers('main .lead')]).toEqual([false, [5]]);
  });

  /** Five users: ada and then cy send an update, bo's and ada's first uploads are rejected. */
  const troubled = (): Story =>
    trained(0)
      .plan(1, ['ada', 'bo', 'cy', 'di', 'ed'], { quorum: 3 })
      .add('update.rejected', { round: 1, user: 'ada', ...damaged })
      .submit(1, 'ada')
      .add('update.rejected', { round: 1, user: 'bo', ...damaged })
      .submit(1, 'cy', { predict_s: 1, train_s: 3 });

  test('counts accepted, needed and rejected updates', async () => {
    await visit(`${RUN}/rounds/1`, troubled());
    expect(numbers('[aria-label=Updates] .lead').slice(0, 4)).toEqual([2, 5, 3, 2]);
    expect([lengths('.bar .fill', 'width'), lengths('.bar .mark', 'left')]).toEqual([[40], [60]]);
    expect(texts('.grid .key li')).toEqual(['2 assigned', '2 uploaded', '1 rejected']);
    expect(table('#refused tbody')).toEqual([
      'ada | it is damaged hash | tablet | a later update was accepted',
      'bo | it is damaged hash | tablet | rejected',
    ]);
    expect(links('#refused')).toEqual(['ada', 'bo'].map((user) => `${RUN}/rounds/1/users/${user}`));
  });

  test('draws each task on the time axis, in the chosen order', async () => {
    const story = troubled();
    const page = await visit(`${RUN}/rounds/1`, story);
    const order = (): string => texts('.fall b').join(' ');
    const bar = (user: string): string[] => {
      const parts = `.fall[href$="/${user}"] .track i`;
      const [lefts, widths] = [lengths(parts, 'left'), lengths(parts, 'width')];
      return attributes(parts, 'data-part').map((name, index) => `${name} ${lefts[index]} + ${widths[index]}`);
    };
    // The round has been open for 8 seconds.
    expect(order()).toBe('bo di ed cy ada');
    expect(bar('cy')).toEqual(['waited 0 + 25', 'predicted 25 + 12.5', 'trained 37.5 + 37.5']);
    expect([bar('bo'), bar('di')]).toEqual([['refused 0 + 50'], ['waited 0 + 100']]);
    expect(texts('.fall .seconds')).toEqual(['4.0 s', 'assigned', 'assigned', '6.0 s', '3.0 s']);
    story.add('round.closed', { round: 1, reason: 'deadline', missing: 3, through: 99 }, 4);
    await redraw(page);
    expect(order()).toBe('cy ada bo di ed');
    expect(bar('cy')).toEqual(['waited 0 + 20', 'predicted 20 + 10', 'trained 30 + 30']);
    const orders = { 'order of assignment': 'ada bo cy di ed', 'longest computation first': 'cy ada bo di ed' };
    for (const [name, users] of Object.entries(orders)) {
      await enter(one('#users select'), name);
      expect(order()).toBe(users);
    }
  });

  test('lets the keyboard and the pointer choose a user in the grid', async () => {
    // Three cells of 22 pixels fit into a row.
    vi.spyOn(HTMLElement.prototype, 'clientWidth', 'get').mockReturnValue(75);
    await visit(`${RUN}/rounds/1`, troubled());
    const grid = one('.grid canvas');
    const pointed = [];
    for (const key of ['ArrowRight', 'ArrowLeft', 'ArrowRight', 'ArrowDown', 'ArrowDown', 'ArrowLeft', 'ArrowUp']) {
      await fire(grid, new KeyboardEvent('keydown', { key }));
      pointed.push(texts('.pointed')[0]!.split(':')[0]);
    }
    expect(pointed).toEqual(['ada', 'ada', 'bo', 'ed', 'ed', 'di', 'ada']);
    expect(texts('.pointed')).toEqual(['ada: uploaded, laptop']);
    await fire(grid, new KeyboardEvent('keydown', { key: 'Enter' }));
    expect(location.hash).toBe(`${RUN}/rounds/1/users/ada`);
    for (const [offsetX, offsetY, user] of [
      [60, 30, 'ada'],
      [80, 5, 'ada'],
      [30, 30, 'ed'],
      [60, 5, 'cy'],
    ] as const) {
      await fire(grid, Object.assign(new Event('click'), { offsetX, offsetY }));
      expect(location.hash).toBe(`${RUN}/rounds/1/users/${user}`);
    }
  });
});

describe("the page of a user's task", () => {
  test('has the figures of that update, and compares its norm with the others', async () => {
    const story = trained(1).plan(2).submit(2, 'ada').submit(2, 'bo');
    story
      .submit(2, 'cy', { losses: [2.5, 1.25, 0.5], loss_first: 2.5, loss_last: 0.5 })
      .close(2)
      .publish(2);
    await visit(`${RUN}/rounds/2/users/cy`, story);
    expect(figures('main')).toEqual([
      '5 of 30 | misclassified examples',
      '23 | training examples processed, incl. augmented copies',
      '9.8 s | waiting time for a client',
      '2.3 s | computation time',
      '1.5 kB | size of the uploaded update',
    ]);
    expect(table('.chart .unseen tbody')).toEqual(['1 | 2.50', '2 | 1.25', '3 | 0.50']);
    expect(numbers('[aria-label^=Size] .lead')).toEqual([2, 1.8, 0.8, 2.25]);
    expect(lengths('.strip i', 'left')).toEqual([11.1, 44.4, 100, 100]);
    expect(texts('#user-events b')).toEqual(['images.labelled', 'task.assigned', 'update.submitted']);
    expect(links('.heading')).toEqual(['#/', RUN, `${RUN}/rounds/2`]);
    expect([texts('.title .chip'), links('#audit-link')]).toEqual([['accepted'], [`${RUN}/rounds/2/users/cy/audit`]]);
  });

  test('has no figures without an update, and says why it was rejected', async () => {
    const story = trained(0)
      .plan(1)
      .add('update.rejected', { round: 1, user: 'bo', ...damaged });
    await visit(`${RUN}/rounds/1/users/bo`, story.submit(1, 'ada').close(1).publish(1));
    expect(texts('.figure dd')).toEqual(Array(5).fill('–'));
    expect(texts('#why bdi, #why code')).toEqual(['it is damaged', 'hash']);
    expect(['#audit-link', '.strip', '.chart'].filter(has)).toEqual([]);
    await visit(`${RUN}/rounds/2/users/bo`, story);
    expect(has('.figures')).toBe(false);
  });

  test('links a late update and its task to each other', async () => {
    const story = trained(0, { asynchronous: {} }).plan(1).submit(1, 'ada').submit(1, 'bo');
    const base_model = story.model.sha256;
    story.close(1, { missing: 1 }).publish(1).plan(2, ['ada'], { carried: 1 }).submit(1, 'cy', {}, { base_model });
    await visit(`${RUN}/rounds/1/users/cy`, story);
    expect([links('#later'), links('#late')]).toEqual([[`${RUN}/rounds/2/users/cy`], []]);
    await visit(`${RUN}/rounds/2/users/cy`, story);
    expect([links('#later'), links('#late')]).toEqual([[], [`${RUN}/rounds/1`]]);
    expect(texts('#user-events b')).toEqual(['images.labelled', 'task.assigned', 'update.submitted']);
    expect(texts('.figure dd').at(-1)).toBe('1.5 kB');
  });

  /** A task with 13 rows of three values. The run has changed the third label from 0 to 2 on purpose. */
  function withRows(metrics: object): Story {
    const story = new Story();
    const values = Float32Array.from({ length: 39 }, (_, index) => index);
    const shard = story.store(shardWith('vectors', 'F32', [13, 3], new Uint8Array(values.buffer)));
    const artifacts = story.store(manifestOf({ values: 3, classes: ['cat', 'dog', 'fox'] }, { kind: 'vectors' }));
    const training = { kind: 'vectors', learning_rate: 0.1, epochs: 1, augmentations: 0, encoding: 'float32' };
    const augmentation = { cos: [1], sin: [0], inverse_scale: [1] };
    const spec = story.store({ run: 'shop', round: 1, artifacts, base_model: story.model, augmentation, ...training });
    const dataset = story.store({ truth: story.store({ ada: [0, 1, 0] }) });
    const labels = [0, 1, 2, null, ...Array(9).fill(1)];
    story.start({ kind: 'vectors' }, { artifacts, dataset }).label().plan(1, ['ada'], {}, { spec, shard, labels });
    return story.submit(1, 'ada', { predictions: [0, 2, 0, ...Array(10).fill(1)], ...metrics });
  }

  test('judges predictions by the true class, and marks the examples that the labels made it train on', async () => {
    await visit(`${RUN}/rounds/1/users/ada`, withRows({}), null);
    expect(table('#examples table').slice(0, 5)).toEqual([
      'label | prediction | value 1 | value 2 | value 3',
      'cat | cat | 0 | 1 | 2',
      'dog | fox trained | 3 | 4 | 5',
      'cat labelled “fox” on purpose | cat trained | 6 | 7 | 8',
      'no label | dog | 9 | 10 | 11',
    ]);
    expect(attributes('#examples tbody tr', 'data-match').slice(0, 5)).toEqual(['yes', 'no', 'yes', 'unknown', 'yes']);
    expect(all('#examples tbody tr')).toHaveLength(12);
    await click('Show all 13');
    expect(all('#examples tbody tr')).toHaveLength(13);
  });

  test("shows none of the server's examples for an update from a person's own", async () => {
    await visit(`${RUN}/rounds/1/users/ada`, withRows({ own_examples: true }), null);
    expect([has('#examples'), texts('.figure dd')[0]]).toEqual([false, '–']);
  });
});

describe('an audit', () => {
  const ADDRESS = `${RUN}/rounds/1/users/bo`;

  test('is offered to a token with exports, and as a command for a file', async () => {
    await visit(ADDRESS, trained(1), { me: WATCHER });
    expect(has('#audit-link')).toBe(false);
    await visit(ADDRESS, trained(0).plan(1).submit(1, 'bo'));
    expect(has('#audit-link')).toBe(false);
    await visit(ADDRESS, trained(1), null);
    expect(texts('#audit-link code')).toEqual(['fedbus audit-privacy shop --user bo --round 1']);
  });

  test('shows each true image beside its candidates, unless these are withheld', async () => {
    vi.stubGlobal(
      'ImageData',
      class {
        data = new Uint8ClampedArray(8);
      },
    );
    const putImageData = vi.fn();
    vi.spyOn(HTMLCanvasElement.prototype, 'getContext').mockReturnValue({ putImageData } as never);
    const pictures = [
      { correlation: 0.97, finding: 'rebuilt', pixels: btoa('\x05\x06') },
      { correlation: 0.41, finding: 'traces', pixels: '' },
    ];
    const audit = {
      ...{ run: 'shop', round: 1, user: 'bo', is_protected: false, has_leak: true, verdict: 'It leaks.' },
      ...{ settings: [['epochs', '2']], notes: [], height: 1, width: 2, channels: 1, baseline: 0.33 },
      images: ['cat', 'dog'].map((label, index) => ({
        label,
        baseline: 0,
        pixels: btoa(['\x01\x02', '\x03\x04'][index]!),
      })),
      columns: [
        { title: 'Update', origin: '', has_leak: true, result: '1 rebuilt', pictures },
        { title: 'Sum', origin: '', result: 'none' },
      ],
    };
    await visit(`${ADDRESS}/audit`, trained(1), { 'runs/shop/rounds/1/users/bo/audit': audit });
    expect(table('#pictures')).toEqual([
      'True image | Update | Sum',
      'cat | 0.97: rebuilt | nothing to attack',
      'dog | withheld 0.41: traces | nothing to attack',
      'the mean image, which is no secret, reaches 0.33 | 1 rebuilt | none',
    ]);
    expect(attributes('#pictures tfoot td', 'data-finding')).toEqual([null, 'rebuilt', null]);
    expect([attributes('#verdict', 'data-kind'), texts('.title .chip')]).toEqual([['problem'], ['protection off']]);
    const grey = (...levels: number[]): number[] => levels.flatMap((level) => [level, level, level, 255]);
    expect(putImageData.mock.calls.map(([{ data }]) => [...data])).toEqual([grey(1, 2), grey(5, 6), grey(3, 4)]);
  });
});

describe('the events of a run', () => {
  const listed = (): number[] => links('[aria-label=Events]').map((href) => Number(/events\/(\d+)/.exec(href!)![1]));
  const short = (): Story =>
    new Story().start().add('round.started', { round: 1 }, 1, 1).add('round.started', { round: 2 }, 1, 2);

  test('are summarised with the newest first, and coloured by their news', async () => {
    const story = new Story().start().plan(1, ['ada', 'bo', 'cy']).submit(1, 'bo');
    story.add('update.rejected', { round: 1, user: 'ada', ...damaged });
    story.add('update.rejected', { round: 1, user: 'cy', ...damaged, attempt: 'excused' });
    story.close(1, { reason: 'deadline' }).publish(1).evaluate(1).finish('failed', { reason: 'no disk' });
    await visit(`${RUN}/events`, story);
    const tones = attributes('.event b', 'data-tone');
    expect(texts('.event span').map((text, index) => `${tones[index] ?? 'plain'} | ${text}`)).toEqual([
      'loss | failed: no disk',
      'gain | round 1: 67.8%',
      'gain | round 1',
      'plain | round 1: the deadline passed',
      'plain | round 1, cy is excused: it is damaged',
      'loss | round 1, ada: it is damaged [hash]',
      'plain | round 1, bo by phone',
      'plain | round 1, cy',
      'plain | round 1, bo',
      'plain | round 1, ada',
      'plain | round 1: 3 tasks, quorum 2',
      'plain | round 1',
      'plain | 3 users, 5 rounds',
    ]);
  });

  test('are filtered anew after a new event, another filter and a step back', async () => {
    const story = short();
    const page = await visit(`${RUN}/events?filter=round.started`, story);
    expect(listed()).toEqual([3, 2]);
    story.add('round.started', { round: 3 });
    await redraw(page);
    expect(listed()).toEqual([4, 3, 2]);
    page.model.seek(story.playback, 2);
    await redraw(page);
    expect(listed()).toEqual([2]);
    await click('round.started');
    expect([listed(), location.hash]).toEqual([[2, 1], `${RUN}/events`]);
    await enter(one('[type=search]'), 'round 1');
    expect([listed(), location.hash]).toEqual([[2], `${RUN}/events?filter=round%201`]);
  });

  test('link to their causes and effects, and to the run as it was', async () => {
    const story = short();
    await visit(`${RUN}/events/2`, story);
    expect(links('#event')).toEqual([`${RUN}/events`, `${RUN}/events/1`, `${RUN}/events/3`]);
    expect(attributes('.event[aria-current]', 'href')).toEqual([`${RUN}/events/2`]);
    await click('Show the run at this event');
    expect([story.playback.position, story.playback.isLive]).toEqual([2, false]);
    await visit(`${RUN}/events/4`, story);
    expect([has('#event'), has('[role=alert]')]).toEqual([false, true]);
  });

  test.each([
    { who: 'an administrator', answers: {}, offered: ['artifacts', 'base_model'] },
    { who: 'a watcher', answers: { me: WATCHER }, offered: ['artifacts'] },
    { who: 'the reader of a file', answers: null, offered: ['dataset', 'artifacts', 'base_model'] },
  ])('offer $who only the objects that they may load', async ({ answers, offered }) => {
    await visit(`${RUN}/events/1`, short(), answers);
    expect(all('.objects button').map((button) => textOf(one('b', button.parentElement!)))).toEqual(offered);
    await click(one('button', withText('.objects li', 'artifacts')));
    expect(texts('.objects pre').map((json) => JSON.parse(json).name)).toEqual(['tiny head']);
  });

  test('are drawn only near the visible part of a long list', async () => {
    const story = new Story().start({ rounds: 99 });
    for (let round = 1; round <= 99; round++) story.add('round.started', { round });
    await visit(`${RUN}/events`, story);
    expect([listed()[0], listed().at(-1), lengths('.long ol', 'height')]).toEqual([100, 77, [3_000]]);
    await fire(Object.assign(one('.long'), { scrollTop: 1_215 }), new Event('scroll'));
    expect([listed()[0], listed().at(-1), lengths('.long li', 'top')[0]]).toEqual([66, 36, 1_020]);
  });
});

describe('a replay', () => {
  /** Five events, at 0, 10, 20, 30 and 100 seconds. */
  function spaced(): Story {
    const story = new Story().start();
    [10, 10, 10, 70].forEach((seconds, index) => story.add('round.started', { round: index + 1 }, seconds));
    return story;
  }
  const button = (label: string): HTMLButtonElement => one(`.scrubber [aria-label="${label}"]`);
  const position = (): number => numbers('.scrubber output small')[0]!;

  test('steps, slides and returns to the present, and offers no command in the past', async () => {
    const { playback } = (await visit(RUN, spaced())).model.run('shop');
    expect(has('.scrubber')).toBe(false);
    await click('Replay');
    expect([position(), button('Next event').disabled, has('#steer')]).toEqual([5, true, true]);
    await fire(button('Time of the run'), new KeyboardEvent('keydown', { key: 'PageUp' }));
    expect(playback.isLive).toBe(true);
    await click(button('Previous event'));
    expect([position(), has('#steer'), has('.chip[data-kind=past]')]).toEqual([4, false, true]);
    await fire(button('Time of the run'), new KeyboardEvent('keydown', { key: 'PageDown' }));
    expect(position()).toBe(3);
    await enter(button('Time of the run'), String(START + 9_000));
    expect([position(), button('Previous event').disabled]).toEqual([1, true]);
    await click(button('Next event'));
    expect(position()).toBe(2);
    await click(button('Back to the present'));
    expect([playback.isLive, playback.position, has('.scrubber')]).toEqual([true, 5, false]);
  });

  test('plays from the start at the chosen speed, and then follows the run', async () => {
    const { playback } = (
      await visit(`${RUN}/settings`, spaced(), null, (model) => {
        model.toggleReplay(model.run('shop').playback);
      })
    ).model.run('shop');
    await enter(one('.scrubber select'), '20');
    await click(button('Play'));
    const positions = [position()];
    for (const ms of [450, 100, 1_000, 3_400, 100]) {
      vi.advanceTimersByTime(ms);
      await pause();
      positions.push(position());
    }
    expect(positions).toEqual([1, 1, 2, 4, 4, 5]);
    expect([playback.isLive, has('[aria-label=Pause]')]).toEqual([true, false]);
  });
});

test('the settings of a run can be copied by those who may start one', async () => {
  const story = new Story().start({ rounds: 7, training: { epochs: 3 } });
  await visit(`${RUN}/settings`, story);
  expect(texts('.setting-list td').slice(0, 2)).toEqual(['7', '3']);
  expect([links('.actions'), texts('#sources')[0]]).toEqual([
    ['#/new?like=shop'],
    expect.stringContaining('cat, dog, fox'),
  ]);
  expect(textOf()).toContain('fedbus run show shop --toml');
  await visit(`${RUN}/settings`, story, { me: WATCHER });
  expect(links('.actions')).toEqual([]);
  await visit(`${RUN}/settings`, story, null);
  expect(textOf()).not.toContain('fedbus run show');
});
