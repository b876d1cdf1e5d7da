// @vitest-environment happy-dom
/** The cards on the page of a run with simulated users. */
import { describe, expect, test, vi } from 'vitest';
import { all, click, enter, one, texts, useDom } from '../dom';
import { MATRICES, Story, trained } from './story';
import { attributes, figures, has, lengths, lines, links, numbers, redraw, table, visit, WATCHER } from './visit';

useDom();

const RUN = '#/runs/shop';
const cards = (): (string | null)[] => attributes('main .card[id]', 'id');

describe('the quality of a run', () => {
  test('is that of the newest model while it runs, beside the alternatives and the best model', async () => {
    await visit(RUN, trained(3));
    expect(figures('#quality')).toEqual([
      '70.9% | accuracy on test images',
      '75.6% | accuracy of the best model: round 2',
      '3 / 5 | rounds completed',
      '144 | training examples processed',
      '17 s | for a typical round',
    ]);
    expect(lines('#quality .alternatives li')).toEqual(['Round 3 70.9%', 'Base model 57.8%', 'Always “dog” 44.4%']);
    expect(lengths('#quality .alternatives li', '--length')).toEqual([70.9, 57.8, 44.4]);
    expect([texts('.margin b'), attributes('.margin b', 'data-tone')]).toEqual([['13.1 points above'], ['gain']]);
    expect(table('#curves .unseen table')).toEqual([
      'round | test images | base model | own images',
      '0 | 57.8% | 57.8% | 70.0%',
      '1 | 67.8% | 57.8% | 80.0%',
      '2 | 75.6% | 57.8% | 90.0%',
      '3 | 70.9% | 57.8% | ',
      '5 |  | 57.8% | ',
    ]);
    expect(texts('#curves .u-value')).toEqual(['3', '70.9%', '57.8%', '']);
  });

  test('is that of the best model after its end, on every card', async () => {
    await visit(RUN, trained(3, { rounds: 3 }).finish());
    expect(texts('#quality .leading dd')).toEqual(['75.6%']);
    expect(texts('#curves .u-value').slice(0, 2)).toEqual(['2', '75.6%']);
    expect(table('#confusion table')).toEqual([
      ' | cat | dog | fox',
      'cat | 90 | 6 | 4',
      'dog | 2 | 95 | 3',
      'fox | 30 | 30 | 40',
    ]);
    expect(texts('#downloads code')).toEqual(['fedbus model export shop --round 2 -o model']);
    expect(table('#user-results table')[0]).toContain('Round 2');
  });

  test.each([
    { accuracy: 0.4, tone: 'loss', margin: '20.0 points below' },
    { accuracy: 0.61, tone: 'unclear', margin: 'No clear change from' },
  ])('is judged against chance: $tone', async ({ accuracy, tone, margin }) => {
    await visit(RUN, new Story().start().label().score(0, { accuracy: 0.6 }).train(1).score(1, { accuracy }));
    expect([texts('.margin b'), attributes('.margin b', 'data-tone')]).toEqual([[margin], [tone]]);
  });

  test('has a curve of each criterion, by round and by time', async () => {
    await visit(RUN, trained(2));
    await enter(one('#curves select'), 'loss');
    expect(table('#curves .unseen table')).toEqual([
      'round | test images | base model',
      '0 | 1.500 | 1.500',
      '1 | 1.250 | 1.500',
      '2 | 1.000 | 1.500',
      '5 |  | 1.500',
    ]);
    await click('By time');
    expect(table('#curves .unseen table')).toEqual([
      'time | test images | base model',
      '0.0 s | 1.500 | 1.500',
      '11 s | 1.250 | 1.500',
      '33 s | 1.000 | 1.500',
    ]);
  });

  test('of a regression has R² and the mean error, and no classes', async () => {
    const story = new Story().start({ kind: 'regression' }).label();
    story.score(0, { accuracy: 0.12, loss: 2, mean_absolute_error: 31 });
    await visit(RUN, story.train(1).score(1, { accuracy: 0.64, loss: 0.8, mean_absolute_error: 12.5 }));
    expect(figures('#quality')).toEqual([
      '0.640 | R² on test examples',
      '12.5 | mean absolute error',
      '1 / 5 | rounds completed',
      '45 | training examples processed',
      '11 s | for a typical round',
    ]);
    expect(table('#rounds table')).toEqual([
      'Round | R² | Mean error | Loss | Updates | Trained on | Duration',
      'Round 1 best | 0.640 | 12.5 | 0.800 | 3 / 3 | 45 | 11 s',
    ]);
    expect(has('#classes')).toBe(false);
  });

  test('is missing with the reason of a failed evaluation', async () => {
    await visit(RUN, new Story().start().label().add('evaluation.failed', { round: 0, reason: 'no memory' }));
    expect(texts('#no-scores .lead')[0]).toContain('No memory.');
    expect([has('.verdict'), has('#curves')]).toEqual([false, false]);
  });

  test('is doubted if the result is a constant guess, but not while the run goes on', async () => {
    const guess = [100, 200, 150].map((count) => [0, count, 0]);
    const worse = [100, 200, 150].map((count) => [count, 0, 0]);
    const story = new Story()
      .start({ rounds: 1 }, { findings: ['a column leaks'] })
      .label()
      .rounds(1, [worse, guess]);
    const page = await visit(RUN, story);
    expect(texts('.banner bdi')).toEqual(['a column leaks']);
    story.finish();
    await redraw(page);
    expect(texts('.banner bdi')).toEqual([expect.stringMatching(/round 1 .*44.4% against 44.4%/), 'a column leaks']);
  });
});

test.each([
  { state: 'labelling', story: () => new Story().start() },
  { state: 'running', story: () => trained(2) },
  { state: 'completed', story: () => trained(2, { rounds: 2 }).finish() },
  { state: 'cancelled', story: () => trained(0).finish('cancelled') },
])('a run that is $state has only the cards with something to show', async ({ state, story }) => {
  await visit(RUN, story());
  const always = ['run-status', 'quality', 'subject'];
  const results = ['rounds', 'classes', 'confusion', 'user-results', 'lowest-users', 'clients'];
  const further = { running: results, completed: [...results, 'downloads'] }[state] ?? [];
  expect(cards()).toEqual([...always, ...further]);
  expect(texts('.title > .chip')).toEqual([state]);
  expect(has('.grid')).toBe(state !== 'completed');
});

test('the facts about a run sum up its rounds', async () => {
  await visit(RUN, trained(2, { labelling: { error_rate: 0.15 } }));
  expect(texts('#subject dd')).toEqual([
    'tiny, with only its head trained',
    'Images of 3 users (cat, dog, fox)',
    '15% wrong on purpose',
    '24 kB up and 24 kB down, in 2 rounds',
    '26 s, without labelling and evaluation',
  ]);
});

describe('the table of rounds', () => {
  test('has the newest first, and marks the best', async () => {
    const story = trained(3).plan(4).submit(4, 'bo');
    story.add('update.rejected', { round: 4, user: 'cy', attempt: 'a', code: 'hash', reason: 'damaged', client: 'x' });
    await visit(RUN, story.add('round.started', { round: 5 }));
    expect(table('#rounds table')).toEqual([
      'Round | Test images | Own images | Loss | Updates | Rejected | Trained on | Duration',
      'Round 5 | – | – | – | – | 0 | 0 | requested',
      'Round 4 | – | – | – | 1 / 3 | 1 | 18 | in progress',
      'Round 3 | 70.9% | – | 0.750 | 3 / 3 | 0 | 51 | 23 s',
      'Round 2 best | 75.6% | 90.0% | 1.000 | 3 / 3 | 0 | 48 | 17 s',
      'Round 1 | 67.8% | 80.0% | 1.250 | 3 / 3 | 0 | 45 | 11 s',
    ]);
    expect(links('#rounds')).toEqual([5, 4, 3, 2, 1].map((round) => `${RUN}/rounds/${round}`));
    expect(attributes('#rounds tbody td[data-tone]', 'data-tone')).toEqual(['loss']);
  });

  test('tells a failed round from an unfinished one, and omits a round that a stopped run did not need', async () => {
    const lastRow = async (story: Story): Promise<string> => (await visit(RUN, story), table('#rounds tbody')[0]!);
    const failed = trained(1).plan(2).add('round.failed', { round: 2, reason: 'no quorum' }).finish('failed');
    expect(await lastRow(failed)).toBe('Round 2 | failed | – | – | 0 / 3 | 0 | –');
    expect(links('#ended')).toEqual([`${RUN}/rounds/2`]);
    expect(await lastRow(trained(1).plan(2).finish('cancelled'))).toMatch(/^Round 2 .* unfinished$/);
    expect(await lastRow(trained(1, { stop_at: 0.6 }).add('round.started', { round: 2 }).finish())).toMatch(/^Round 1/);
  });

  test('explains a choice that another round outdoes on all examples', async () => {
    const story = new Story().start().label();
    const halves = (selection: number, report: number) => ({
      selection: { accuracy: selection },
      report: { accuracy: report },
    });
    const base_halves = halves(0.2, 0.4);
    story.score(0, { accuracy: 0.3 }, { base_halves, updated_halves: base_halves });
    story.train(1).score(1, { accuracy: 0.6 }, { base_halves, updated_halves: halves(0.7, 0.5) });
    story.train(2).score(2, { accuracy: 0.65 }, { base_halves, updated_halves: halves(0.62, 0.68) });
    await visit(RUN, story);
    expect(texts('#rounds tbody th')).toEqual(['Round 2', 'Round 1 chosen']);
    expect(numbers('#choice')).toEqual([1, 70, 50]);
  });

  test('has pages of ten, and returns to the first when a replay removes the others', async () => {
    const story = new Story().start({ rounds: 30 }).label();
    for (let round = 1; round <= 21; round++) story.add('round.started', { round });
    const page = await visit(RUN, story);
    const shown = (): number[] => texts('#rounds tbody a').map((text) => Number(text.slice('Round '.length)));
    const disabled = (): boolean[] => all<HTMLButtonElement>('#rounds .icon').map((button) => button.disabled);
    expect(texts('#rounds option')).toEqual(['rounds 12 to 21', 'rounds 2 to 11', 'round 1']);
    expect([shown().length, shown()[0], disabled()]).toEqual([10, 21, [true, false]]);
    await click('›');
    expect([shown().length, shown()[0], disabled()]).toEqual([10, 11, [false, false]]);
    await enter(one('#rounds select'), '2');
    expect([shown(), disabled()]).toEqual([[1], [false, true]]);
    await click('‹');
    expect(shown()[0]).toBe(11);
    page.model.seek(story.playback, story.playback.entries.length - 11);
    await redraw(page);
    expect([shown().length, disabled()]).toEqual([10, []]);
  });
});

describe('the results by class', () => {
  test('begin with the largest gain, and draw each change to scale', async () => {
    await visit(RUN, trained(2));
    expect(table('#classes tbody')).toEqual([
      'cat | 50% → 90% | +40',
      'dog | 60% → 95% | +35',
      'fox | 60% → 40% | −20',
    ]);
    expect(attributes('#classes .dumbbell', 'data-tone')).toEqual(['gain', 'gain', 'loss']);
    expect(lengths('#classes .before', 'left')).toEqual([50, 60, 60]);
    expect(lengths('#classes .after', 'left')).toEqual([90, 95, 40]);
    expect(lengths('#classes .between', 'left')).toEqual([50, 60, 40]);
    expect(lengths('#classes .between', 'width')).toEqual([40, 35, 20]);
    // Two of three are better and one is worse, and a constant guess is right for 44.4%.
    expect(numbers('#classes .lead')).toEqual([2, 3, 1, 44.4]);
  });

  test('have the measures of any chosen round', async () => {
    await visit(RUN, trained(3));
    await click('Measures');
    expect(texts('#classes option')).toEqual(['Round 3', 'Round 2, best', 'Round 1', 'Base model']);
    for (const round of [3, 1, 0]) {
      if (round !== 3) await enter(one('#classes select'), String(round));
      const [[right, ...missed], ...others] = MATRICES[round]! as number[][];
      const predicted = right! + others[0]![0]! + others[1]![0]!;
      const examples = right! + missed[0]! + missed[1]!;
      const shares = [right! / predicted, right! / examples, (2 * right!) / (predicted + examples)];
      const cells = shares.map((share) => `${(100 * share).toFixed(1)}%`);
      expect(table('#classes tbody')[1]).toBe(['cat', ...cells, examples].join(' | '));
    }
  });

  test('have the confusion matrix of either model, in percent of each row', async () => {
    await visit(RUN, trained(1));
    expect(table('#confusion tbody')).toEqual(['cat | 70 | 20 | 10', 'dog | 10 | 80 | 10', 'fox | 20 | 30 | 50']);
    expect(texts('#confusion [data-kind=right]')).toEqual(['70', '80', '50']);
    await click('Base model');
    expect(table('#confusion tbody')).toEqual(['cat | 50 | 30 | 20', 'dog | 20 | 60 | 20', 'fox | 20 | 20 | 60']);
    expect(texts('#confusion [aria-pressed=true]')).toEqual(['Base model']);
  });

  test('lead with a rare class, and count its few examples', async () => {
    // prettier-ignore
    const matrices = [[[180, 20], [6, 2]], [[198, 2], [3, 5]]];
    await visit(RUN, new Story().start().label().rounds(1, matrices, ['fine', 'fraud']));
    expect(table('#classes table')).toEqual([
      'Class | Precision | Recall | F1 | Images',
      'Mean | 85.0% | 80.8% | 82.7% | 208',
      'fraud rare | 71.4% | 62.5% | 66.7% | 8',
      'fine | 98.5% | 99.0% | 98.8% | 200',
    ]);
    expect(numbers('#classes .lead')).toEqual([8, 12.5]);
    expect(table('#confusion tbody')).toEqual(['fine | 198 | 2', 'fraud | 3 | 5']);
    expect(figures('#quality').slice(0, 3)).toEqual([
      '62.5% | recall of fraud on 8 test images',
      '71.4% +71.4 | precision of fraud on all test images, against always “fine”',
      '97.6% no clear change | accuracy on test images, against always “fine”',
    ]);
    await click('Change');
    expect(table('#classes tbody')).toEqual(['fine | 180 → 198 of 200 | +18', 'fraud | 2 → 5 of 8 | +3']);
  });

  test('of many classes have the most frequent, and a column for predictions of the others', async () => {
    const classes = Array.from({ length: 26 }, (_, index) => `c${index}`);
    // Classes grow with their index. The smallest one, which is not shown, gets all mistakes.
    const matrix = (wrong: number) =>
      classes.map((_, row) =>
        classes.map((_, column) => (column === row ? 100 + row - wrong : column === 0 ? wrong : 0)),
      );
    await visit(
      RUN,
      new Story()
        .start()
        .label()
        .rounds(1, [matrix(50), matrix(25)], classes),
    );
    expect(texts('#confusion thead th')).toEqual([...classes.slice(2), '(other)']);
    expect(texts('#confusion tbody tr:last-child td').filter(Boolean)).toEqual(['80', '20']);
    expect(texts('#classes tbody th')).toEqual(classes.slice(2));
  });
});

test('the results by user weight the classes by the labels of each', async () => {
  await visit(RUN, trained(2));
  // For example, ada has two cats and a dog: (2 × 50% + 60%) / 3 before, and (2 × 90% + 95%) / 3 after.
  expect(table('#lowest-users tbody')).toEqual(['bo | 60% → 81% | +21']);
  expect(table('#user-results table')).toEqual([
    ' | Base | Round 2 | Points',
    'Mean | 56.1% | 88.5% | +32.4',
    'Weighted mean | 56.7% | 87.2% | +30.5',
    'Standard deviation | 2.8% | 5.1% | +2.3',
    'Worst tenth | 53.3% | 81.2% | +27.9',
    'Best tenth | 60.0% | 92.5% | +32.5',
  ]);
  expect(numbers('#user-results .lead')).toEqual([3, 3, 0]);
  expect(lengths('.histogram .before', 'height')).toEqual([0, 0, 0, 0, 0, 100, 50, 0, 0, 0]);
  expect(lengths('.histogram .after', 'height')).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 50, 100]);
  expect(links('#lowest-users')[0]).toBe(`${RUN}/rounds/2/users/bo`);
});

test('the devices are those of the run, and until its end the connected ones', async () => {
  const story = trained(2).plan(3).submit(3, 'ada', { trained_images: 208 });
  story.playback.applyProgress({
    run: 'shop',
    round: 3,
    user: 'bo',
    client: 'phone',
    phase: 'predict',
    images_seen: 2,
  });
  const clients = [
    { client: 'desk', engine: 'native', leases: 2 },
    { client: 'phone', engine: 'other', leases: 1 },
  ];
  const page = await visit(RUN, story, { clients });
  expect(table('#clients tbody')).toEqual([
    'desk native | 0 | – | 2 tasks',
    'laptop wasm | 5 | 40 | –',
    'phone wasm | 2 | 10 | bo: predicting',
  ]);
  expect(texts('.grid .key li')).toEqual(['1 assigned', '1 predicting', '1 uploaded']);
  story.finish('cancelled');
  await redraw(page);
  expect(table('#clients tbody')).toEqual(['laptop wasm | 5 | 40 | –', 'phone wasm | 2 | 10 | 1 task']);
  expect(texts('.grid .key li')).toEqual(['2 assigned', '1 uploaded']);
});

test('before the first round, the page counts the users with labels', async () => {
  await visit(RUN, new Story().start({}, { users: 5, attackers: ['bo'] }).label({ ada: [0], bo: [1] }));
  expect(attributes('[aria-label=Labels] .bar', 'aria-valuenow')).toEqual(['40']);
  expect(numbers('[aria-label=Labels] .lead')).toEqual([2, 5, 1]);
  expect(texts('.grid .key li')).toEqual(['3 waiting', '2 labelled', '1 Byzantine']);
});

describe('a run with a labeller', () => {
  const labeller_score = { labeller: 'makers/teacher', images: 450, right: 360, labelled: 400, labelled_right: 340 };
  const taught = (started: object): Story =>
    new Story()
      .start({ rounds: 2, labelling: { provider: 'model' } }, started)
      .label(undefined, { provider: 'model', by_person: 1, labeller_weight: 0.4 })
      .rounds(2)
      .finish();

  test('compares base model, trained model and labeller on true classes', async () => {
    await visit(RUN, taught({ true_classes: true, labeller_score }));
    expect(lines('#agreement .groups > div')).toEqual([
      'Base model 57.8% before training',
      'Trained model 75.6% +17.8 points compared with the base model',
      'Labeller 80.0% teacher; sure of 400, and right on 85.0% of those',
    ]);
    expect(has('.verdict')).toBe(false);
    expect(lines('#labels-by-class li')).toEqual(['dog 5', 'cat 3', 'fox 1']);
    expect(lengths('#labels-by-class li', '--length')).toEqual([100, 60, 20]);
    expect(numbers('#labels-by-class .lead')).toEqual([9, 3, 1, 0.4]);
    expect(attributes('#review-labels', 'href')).toEqual(['review.html?run=shop']);
  });

  test('shows no gain over a head that can only guess', async () => {
    await visit(RUN, taught({ new_head: true }), null);
    expect(texts('#agreement strong')).toEqual(['75.6%']);
    const absent = ['#agreement b', '#confusion .choice', '#classes .choice', '#user-results', '#review-labels'];
    expect(absent.filter(has)).toEqual([]);
    expect(texts('#classes option')).toEqual(['Round 2, chosen', 'Round 1']);
    expect(texts('#curves .unseen thead th')).not.toContain('base model');
  });
});

describe('the photos of a run', () => {
  const photo = (label: number, before: number, after: number, wrong_label?: number) => ({
    ...{ user: 'bo', image: 'AAAA', label, before, after, wrong_label },
  });
  const photosOf = (round: number) => ({
    round,
    total: 60,
    groups: [
      { outcome: 'corrected', count: 17, photos: Array(4).fill(photo(0, 1, 0)) },
      { outcome: 'lost', count: 2, photos: [photo(1, 1, 2, 0)] },
    ],
  });
  const PATH = 'runs/shop/photos';

  test('have each prediction marked as right or wrong, and count the rest', async () => {
    await visit(RUN, trained(2), { [PATH]: photosOf(1) });
    expect([texts('#photos h3 b'), numbers('#photos > .lead')]).toEqual([
      ['17', '2'],
      [1, 60, 41, 2],
    ]);
    expect(lines('#photos li').slice(2)).toEqual([
      'cat base: dog round 1: cat',
      'dog labelled “cat” on purpose base: dog round 1: fox',
    ]);
    expect(attributes('#photos li span', 'data-tone').slice(4)).toEqual(['loss', 'gain', 'gain', 'loss']);
    await click('More photos');
    expect(all('#photos li')).toHaveLength(5);
  });

  test('come with the second round, then at most every ten seconds, and at once at the end', async () => {
    const story = trained(1);
    const answers = { [PATH]: photosOf(1) };
    const page = await visit(RUN, story, answers);
    expect(['#photos', '#no-photos'].filter(has)).toEqual([]);
    const steps = [
      () => story.train(2),
      () => story.train(3),
      () => vi.setSystemTime(Date.now() + 10_001),
      () => story.finish(),
    ];
    const shown = [];
    for (const [index, step] of steps.entries()) {
      answers[PATH] = photosOf(index + 1);
      step();
      await redraw(page);
      shown.push(numbers('#photos > .lead')[0]);
    }
    expect(shown).toEqual([1, 1, 3, 4]);
  });

  test('are not loaded without the right to see them', async () => {
    await visit(RUN, trained(2), { me: WATCHER, [PATH]: photosOf(1) });
    expect(['#photos', '#no-photos'].filter(has)).toEqual(['#no-photos']);
  });
});
