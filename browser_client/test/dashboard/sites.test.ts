// @vitest-environment happy-dom
/** The pages of runs at sites: a trained model, a fit and a study. */
import { h } from 'preact';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { SiteReport } from '../../src/dashboard/fit/site_report';
import { all, click, one, show, textOf, texts, useDom } from '../dom';
import { Story } from './story';
import {
  attributes,
  figures,
  has,
  lines,
  links,
  numbers,
  pause,
  redraw,
  table,
  visit,
  watchDownloads,
  WATCHER,
} from './visit';

useDom();

const RUN = '#/runs/shop';
const SITES = ['bern', 'graz', 'oslo'];
const VIEWER = { ...WATCHER, only: 'pooled results', rights: ['results', 'scores', 'report'] };
const site = (name: string): string => `[data-site=${name}]`;

describe('a model that sites train', () => {
  /** Two rounds. Each site has scores [together, alone] on 100 or 300 examples, except oslo, which keeps them. */
  function scored(): Story {
    const scores = { bern: [[0.5], [0.7, 0.66], [0.9, 0.62]], graz: [[0.3], [0.5, 0.4], [0.6, 0.58]] };
    const story = new Story().start({ sites: SITES, kind: 'vectors' });
    SITES.forEach((user, index) => story.add('user.joined', { user, examples: 1_000 + index }));
    for (const round of [0, 1, 2]) {
      if (round > 0) story.plan(round, SITES).submit(round, 'bern').submit(round, 'graz').close(round).publish(round);
      for (const user of ['bern', 'graz'] as const) {
        const [score, alone] = scores[user][round]!.map((accuracy) => ({ accuracy }));
        story.add('user.evaluated', { round, user, score, alone, examples: user === 'bern' ? 100 : 300 });
      }
      story.add('user.evaluated', { round, user: 'oslo', problem: 'kept' });
      const accuracy = (scores.bern[round]![0]! + 3 * scores.graz[round]![0]!) / 4;
      story.score(round, { accuracy }, { users: ['bern', 'graz'], images: 400 });
    }
    return story;
  }

  test("is compared with each site's best model alone, and with their weighted mean", async () => {
    await visit(RUN, scored());
    expect(SITES.map((name) => figures(site(name)))).toEqual([
      ['90.0% +24.0 | together, round 2', '66.0% | best local-only, round 1'],
      ['60.0% no clear change | together, round 2', '58.0% | best local-only, round 2'],
      [],
    ]);
    expect(SITES.map((name) => numbers(`${site(name)} > small`))).toEqual([[1_000, 100], [1_001, 300], [1_002]]);
    expect(table(`${site('bern')} .unseen table`)).toEqual([
      'round | together | local-only',
      '0 | 50.0% | 50.0%',
      '1 | 70.0% | 66.0%',
      '2 | 90.0% | 62.0%',
      '5 |  | ',
    ]);
    // Alone: (66% + 3 × 58%) / 4.
    expect(lines('#quality .alternatives li')).toEqual([
      'Together 67.5%',
      'Local-only baseline 60.0%',
      'Base model 35.0%',
    ]);
    expect(figures('#quality')).toContain('2 of 3 | sites in the score');
    expect(table('#rounds table')).toEqual([
      'Round | Accuracy | Scored at | Updates | Trained on | Duration',
      'Round 2 best | 67.5% | 2 sites | 2 / 3 | 18 | 13 s',
      'Round 1 | 55.0% | 2 sites | 2 / 3 | 16 | 9.0 s',
    ]);
    expect(['#clients', '#user-results'].filter(has)).toEqual([]);
  });

  test("has no later scores on the page of a round, and no other site on a site's page", async () => {
    await visit(`${RUN}/rounds/1`, scored());
    expect(texts('#sites dd')).toEqual(['70.0% no clear change', '66.0%', '50.0% +10.0', '40.0%']);
    expect(links('#sites')).toEqual(SITES.map((name) => `${RUN}/rounds/1/users/${name}`));
    await visit(`${RUN}/rounds/2/users/graz`, scored());
    expect(attributes('[data-site]', 'data-site')).toEqual(['graz']);
  });

  test.each(['', '/rounds/1', '/rounds/1/users/bern'])('shows a viewer no single site at "%s"', async (page) => {
    await visit(RUN + page, scored(), { me: VIEWER });
    expect([has('#pooled'), has('#quality'), has('#sites'), has('#rounds')]).toEqual([true, true, false, false]);
    expect(textOf()).not.toMatch(/bern|graz/);
  });

  test('says what each site owes, until the run has ended', async () => {
    const problems = {
      bern: null,
      graz: null,
      oslo: null,
      linz: 'undecided',
      kiel: 'declined',
      pisa: 'unfit_data',
      ulm: null,
    };
    const names = Object.keys(problems);
    const story = new Story().start({ sites: names }, { users: names.length });
    for (const [user, problem] of Object.entries(problems)) story.add('user.joined', { user, problem });
    story.plan(1, names).submit(1, 'graz');
    story.add('update.rejected', {
      round: 1,
      user: 'ulm',
      attempt: 'excused',
      code: 'refused',
      reason: 'away',
      client: '',
    });
    const sites = names.map((name) => ({ site: name, state: { oslo: 'revoked', ulm: 'away' }[name] ?? 'connected' }));
    const page = await visit(RUN, story, { sites });
    expect(lines('[data-site] > .tools')).toEqual([
      'bern connected training',
      'graz connected scores awaited',
      'oslo revoked update awaited',
      'linz connected approval awaited',
      'kiel connected refused',
      'pisa connected update awaited',
      'ulm away excused',
    ]);
    expect(names.map((name) => texts(`${site(name)} code`))).toEqual([
      [],
      [],
      ['fedbus site invite oslo', 'fedbus watch shop'],
      ['fedbus site studies shop', 'fedbus site approve shop'],
      ['fedbus watch shop'],
      [],
      [],
    ]);
    expect(names.filter((name) => has(`${site(name)} .problem`))).toEqual(['pisa']);
    expect(texts('#sites .soft')).toEqual(['5 connected, 1 away, 1 revoked']);
    expect(textOf(one('#run-status'))).toMatch(/oslo.*kiel.*pisa.*1 more.*linz/);
    story.finish('cancelled');
    await redraw(page);
    expect([texts('#sites .chip'), has('#sites code')]).toEqual([['excused'], false]);
  });

  test('tells a site that is refused for its version from one that is away', async () => {
    const names = ['bern', 'lyon'];
    const story = new Story().start({ sites: names }, { users: 2 });
    for (const user of names) story.add('user.joined', { user, problem: null });
    const sites = [
      { site: 'bern', state: 'away', version: 'older' },
      { site: 'lyon', state: 'away' },
    ];
    await visit(RUN, story.plan(1, names), { sites });
    expect(texts('#sites .soft')).toEqual(['1 away, 1 refused']);
    expect(textOf(one('#run-status'))).toContain('bern is refused for its version of fedbus, lyon is away');
  });

  test('moves sites with trouble to the front only of a list that is cut short', async () => {
    for (const count of [8, 9]) {
      const names = [...'abcdefghi'].slice(0, count);
      const story = new Story().start({ sites: names }, { users: count });
      for (const user of names) story.add('user.joined', { user, problem: user === 'h' ? 'failed' : null });
      await visit(RUN, story, { sites: [{ site: 'c', state: 'away' }] });
      expect(attributes('[data-site]', 'data-site').join('')).toBe(count === 8 ? 'abcdefgh' : 'chabdefg');
    }
  });
});

describe('the report of a fit', () => {
  beforeEach(() => void vi.spyOn(HTMLElement.prototype, 'clientWidth', 'get').mockReturnValue(800));

  const effect = (kind: string, column: string, estimate: number, margin: number, more: object = {}) => ({
    ...{ kind, column, outcome: 'yes', level: '', reference: '', unit: '', usual_step: 1, p_value: 0.042 },
    ...{ estimate, standard_error: margin / 2, low: estimate - margin, high: estimate + margin, ...more },
  });
  const EFFECTS = [
    effect('intercept', '', -2, 0.5),
    effect('slope', 'age', 0.03, 0.01, { unit: 'years', usual_step: 10, p_value: 0.0002 }),
    effect('level', 'smoker', 0.9, 0.4, { level: 'daily', reference: 'never' }),
    effect('level', 'smoker', -0.2, 9, { level: 'former', reference: 'never', p_value: 0.96 }),
  ];
  const described = (mean: number, never: number, daily: number, incomplete: number) => ({
    rows: never + daily,
    incomplete,
    lines: [
      { column: 'age', rows: never + daily, mean, deviation: mean / 5 },
      ...Object.entries({ never, daily }).map(([level, rows]) => ({ column: 'smoker', level, rows })),
    ],
  });
  const calibration = [
    [0.1, 0.2],
    [0.6, 0.4],
  ].map(([predicted, observed]) => ({ outcome: 1, rows: 40, predicted, observed }));

  /** Two of three sites have taken part. Graz has `daily` smokers. */
  function fitted({ daily = 40, min_count = 10, ...result }: Record<string, unknown> = {}): Story {
    const story = new Story().start({ sites: SITES, kind: 'vectors', fit: 'linear' });
    story
      .add('user.joined', { user: 'bern', fit: { min_count: 5 } })
      .add('user.joined', { user: 'graz', fit: { min_count } });
    story.add('user.joined', { user: 'oslo', doubts: ['few_rows'], fit: { min_count: 3 } });
    const stored = story.store({
      ...{
        title: 'Logistic regression',
        method: 'Newton',
        family: 'classes',
        classes: ['no', 'yes'],
        predicts: 'stroke',
      },
      ...{ ratio: 'odds ratio', effects: EFFECTS, notes: ['Warning: few events', 'It has converged.'] },
      description: described(55, 230, 30 + Number(daily), 9),
      ...result,
    });
    story
      .plan(1, SITES)
      .close(1)
      .publish(1, { fit: { sums: 9, result: stored } });
    const bern = { examples: 30, score: { auc: 0.81 }, alone: { auc: 0.74 }, description: described(60, 70, 30, 2) };
    const graz = {
      examples: 50,
      score: { auc: 0.77 },
      alone: { auc: 0.79 },
      description: described(52, 160, Number(daily), 7),
    };
    for (const [user, data] of Object.entries({ bern, graz })) story.add('user.evaluated', { round: 1, user, ...data });
    return story.score(1, { auc: 0.785 }, { images: 80, users: ['bern', 'graz'], calibration }).finish();
  }

  const at = (element: Element, name: string): number => Number(element.getAttribute(name));

  /** Return the function that reads a position off an axis, from the positions and labels of its outer ticks. */
  function reader(
    labels: string,
    name: 'x' | 'y',
    scale = (value: number): number => value,
  ): (position: number) => number {
    const ticks = all(labels).filter((label) => /^[−\d.]+$/.test(textOf(label)));
    const [first, last] = [ticks[0]!, ticks.at(-1)!].map((label) => ({
      // A label's baseline is below its tick.
      position: at(label, name) - (name === 'y' ? 4 : 0),
      value: scale(Number(textOf(label).replace('−', '-'))),
    }));
    const slope = (last!.value - first!.value) / (last!.position - first!.position);
    return (position) => Math.round(100 * (first!.value + slope * (position - first!.position))) / 100 + 0;
  }
  const acrossIn = (card: string, scale?: (value: number) => number) =>
    reader(`${card} text[text-anchor=middle]`, 'x', scale);
  const upIn = (card: string, scale?: (value: number) => number) => reader(`${card} text[text-anchor=end]`, 'y', scale);

  test('has the coefficients, Table 1 and the scores', async () => {
    await visit(RUN, fitted());
    expect(table('#coefficients table')).toEqual([
      'Column | Estimate | Standard error | Odds ratio | 95% interval | p',
      '(intercept) | −2.00 | 0.250 | 0.14 | 0.08 to 0.22 | 0.042',
      'age per 1 years | 0.0300 | 0.00500 | 1.030 | 1.020 to 1.041 | <0.001',
      'smoker |  |  |  |  | ',
      'never (reference) | 0 |  | 1 |  | ',
      'daily | 0.900 | 0.200 | 2.46 | 1.65 to 3.67 | 0.042',
      'former | −0.200 | 4.50 | 0.82 | 0.000101 to 6,634 | 0.960',
    ]);
    expect(table('#description table')).toEqual([
      'Characteristic | All sites | bern | graz',
      'Rows | 300 | 100 | 200',
      'Incomplete rows left out | 9 | 2 | 7',
      'age | 55.0 (11.0) | 60.0 (12.0) | 52.0 (10.4)',
      'smoker |  |  | ',
      'never | 230 (76.7%) | 70 (70.0%) | 160 (80.0%)',
      'daily | 70 (23.3%) | 30 (30.0%) | 40 (20.0%)',
    ]);
    expect(table('#scores table')).toEqual([
      'Site | Rows | Together | Local-only | Gain',
      'bern | 30 | 0.810 | 0.740 | +0.070',
      'graz | 50 | 0.770 | 0.790 | −0.020',
      'oslo | – | – | – | –',
      '2 of 3 sites | 80 | 0.785 |  | ',
    ]);
    expect(texts('#scores b')).toEqual(['oslo:']);
    expect([texts('.paper > .banner:first-child bdi'), texts('#fit .banner bdi')]).toEqual([
      ['few events'],
      ['It has converged.'],
    ]);
    expect(numbers('#fit .lead')).toEqual([300, 3]);
    expect(attributes('main .card[id]', 'id')).toEqual([
      'run-status',
      'fit',
      'coefficients',
      'forest',
      'description',
      'calibration',
      'scores',
      'quality',
      'downloads',
      'rounds',
    ]);
  });

  test.each([
    { daily: 12, min_count: 12, row: 'daily | 42 (15.4%) | 30 (30.0%) | 12 (7.0%)' },
    { daily: 11, min_count: 12, row: 'daily | 41 (15.1%) | ≥ 12 | < 12' },
  ])('hides counts below the largest minimum of a site: $daily', async ({ row, ...graz }) => {
    await visit(RUN, fitted(graz));
    expect(table('#description tbody').at(-1)).toBe(row);
  });

  test('has no site for a viewer, who gets no small pooled count either', async () => {
    await visit(RUN, fitted({ description: described(55, 230, 9, 0) }), { me: VIEWER });
    expect(textOf()).not.toMatch(/bern|graz/);
    expect(table('#description tbody').slice(-2)).toEqual(['never | ≥ 10', 'daily | < 10']);
    expect(table('#scores tbody')).toEqual(['All sites together | 80 | 0.785']);
  });

  test("has no other site in a site's own report", async () => {
    const { model } = await visit('#/', fitted(), null);
    show(() => h(SiteReport, { run: model.run('shop'), site: 'graz' }), model);
    await pause();
    expect(textOf()).not.toMatch(/bern|oslo/);
    expect(table('#description thead')).toEqual(['Characteristic | All sites | graz']);
  });

  test('draws each effect per usual step where the axis says, and cuts a wide interval with arrows', async () => {
    await visit(RUN, fitted());
    const value = acrossIn('#forest', Math.log);
    const marks = all('#forest rect').map((marker) => {
      const [none, interval] = all('path', marker.parentElement!).map((path) => path.getAttribute('d')!);
      const ends = /^M([\d.]+) 0H([\d.]+)$/.exec(interval!)?.slice(1).map(Number).map(value);
      const arrows = interval!.split('m').length - 1;
      return {
        none: value(parseFloat(none!.slice(1))),
        estimate: value(at(marker, 'x') + at(marker, 'width') / 2),
        ends,
        arrows,
      };
    });
    expect(marks).toEqual([
      { none: 0, estimate: 0.3, ends: [0.2, 0.4], arrows: 0 },
      { none: 0, estimate: 0.9, ends: [0.5, 1.3], arrows: 0 },
      { none: 0, estimate: -0.2, ends: undefined, arrows: 2 },
    ]);
    expect(lines('#forest g[transform]')).toEqual([
      'age per 10 years 1.35 (1.22 to 1.49)',
      'smoker daily vs never 2.46 (1.65 to 3.67)',
      'former vs never 0.82 (0.000101 to 6,634)',
    ]);
  });

  test('draws predicted shares across and observed ones upwards', async () => {
    await visit(RUN, fitted());
    const [x, y] = [acrossIn('#calibration'), upIn('#calibration')];
    const points = all('#calibration circle');
    expect(points.map((point) => [x(at(point, 'cx')), y(at(point, 'cy'))])).toEqual([
      [0.1, 0.2],
      [0.6, 0.4],
    ]);
    expect(at(points[1]!, 'cy')).toBeLessThan(at(points[0]!, 'cy'));
    expect(texts('#calibration [font-weight=bold]')).toEqual(['Stroke = yes']);
  });

  test('draws a curve with its band through the knots, which the table lists on request', async () => {
    const knots = [
      [20, -1, 0.4],
      [50, 0, 0],
      [90, 3, 0.7],
    ] as const;
    const effects = knots.map(([level, estimate, margin]) =>
      effect('knot', 'age', estimate, margin, { level: String(level), reference: '50', p_value: null }),
    );
    await visit(RUN, fitted({ effects, ratio: '', family: 'quantity', classes: [] }));
    const [x, y] = [acrossIn('#effect-curves'), upIn('#effect-curves')];
    const top = at(one('#effect-curves svg svg'), 'y');
    const pointsOf = (shape: string): number[][] =>
      attributes(`#effect-curves ${shape}`, 'points')[0]!
        .split(' ')
        .map((point) => point.split(',').map(Number))
        .map(([across, down]) => [x(across!), y(top + down!)]);
    expect(pointsOf('polyline')).toEqual([
      [20, -1],
      [50, 0],
      [90, 3],
    ]);
    expect(pointsOf('polygon')).toEqual([
      [20, -1.4],
      [50, 0],
      [90, 2.3],
      [90, 3.7],
      [50, 0],
      [20, -0.6],
    ]);
    expect(x(at(one('#effect-curves circle'), 'cx'))).toBe(50);
    expect(['#forest', '#coefficients table'].filter(has)).toEqual([]);
    await click('the knots');
    expect(table('#coefficients table')).toEqual([
      'Column | Estimate | Standard error | 95% interval',
      'age |  |  | ',
      '20 | −1.00 | 0.200 | −1.40 to −0.600',
      '50 (reference) | 0 |  | ',
      '90 | 3.00 | 0.350 | 2.30 to 3.70',
    ]);
  });

  test('has a table for each further class, and saves its figures and coefficients', async () => {
    const effects = ['mild', 'severe'].map((outcome, index) => effect('slope', 'age', index + 1, 0.5, { outcome }));
    await visit(RUN, fitted({ effects, classes: ['none', 'mild', 'severe'] }));
    expect(texts('#coefficients h3')).toEqual(['mild vs none', 'severe vs none']);
    expect(texts('#coefficients td:nth-child(2)')).toEqual(['1.00', '2.00']);
    const saved = watchDownloads();
    for (const card of ['#coefficients', '#forest']) await click(one(`${card} button`));
    expect(await saved()).toEqual([
      ['coefficients.csv', expect.stringMatching(/\nmild,age,.*\nsevere,age,/)],
      ['shop-forest.svg', expect.stringMatching(/^<svg.*mild vs none.*severe vs none/)],
    ]);
  });

  test('is missing until the fit has converged, and says so if a file lacks the result', async () => {
    const story = new Story()
      .start({ sites: SITES, fit: 'linear' })
      .plan(1, SITES)
      .close(1)
      .publish(1, { fit: { sums: 9 } });
    const page = await visit(RUN, story, null);
    expect(['.paper', '#quality', '#downloads', '.banner', '#sites'].filter(has)).toEqual(['#sites']);
    story
      .plan(2, SITES)
      .close(2)
      .publish(2, { fit: { sums: 9, result: { sha256: '0'.repeat(64), size: 1 } } });
    await redraw(page);
    expect(['.paper', '.banner'].filter(has)).toEqual(['.banner']);
  });
});

describe('a study', () => {
  const begun = (): Story => new Story().start({ sites: SITES, kind: 'study', fit: 'plan' }).plan(1, SITES);
  const end = (story: Story): Story =>
    story
      .close(1)
      .publish(1, { fit: { sums: 0, study: { result: story.store('result'), analyses: 1, refused: 0 } } })
      .finish();
  const PAGE = '<style>p { color: red }</style><nav>outside</nav><main><p>The paper</p></main>';
  const paper = (): string | undefined => all('.paper')[0]?.shadowRoot?.innerHTML;

  test('shows its sites, and then only the paper', async () => {
    const story = begun();
    const page = await visit(RUN, story, { 'runs/shop/report.html': new Response(PAGE) });
    expect([has('#sites'), paper()]).toEqual([true, undefined]);
    end(story);
    await redraw(page);
    expect([has('#sites'), paper()]).toEqual([false, '<p>The paper</p>']);
    const saved = watchDownloads();
    await click('Download report');
    expect(await saved()).toEqual([['shop-report.html', PAGE]]);
  });

  test('loads its paper again after a failure, and not without the right', async () => {
    const answers = { 'runs/shop/report.html': new Response('busy', { status: 503 }) };
    await visit(RUN, end(begun()), answers);
    answers['runs/shop/report.html'] = new Response(PAGE);
    await click('Try again');
    await pause();
    expect([has('.banner'), paper()]).toEqual([false, '<p>The paper</p>']);
    await visit(RUN, end(begun()), { ...answers, me: WATCHER });
    expect([has('.banner'), paper()]).toEqual([false, undefined]);
  });
});
