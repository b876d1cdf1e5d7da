// @vitest-environment happy-dom
/** What the forms that start a run send, keep and withhold. */
import { h } from 'preact';
import { beforeEach, describe, expect, test } from 'vitest';
import { EmbedCode } from '../../src/dashboard/embed/embed_code';
import type { Model } from '../../src/dashboard/model';
import { AtSites } from '../../src/dashboard/starting/at_sites';
import { TryIt } from '../../src/dashboard/starting/try_it';
import { VisitorForm } from '../../src/dashboard/starting/visitor_form';
import { VisitorProgress } from '../../src/dashboard/starting/visitor_progress';
import { type RunLine, SiteState } from '../../src/schemas/generated/gateway';
import { all, click, enter, newModel, one, show, textOf, texts, useDom, withText } from '../dom';
import { answerQuestion, BASE, lost, refusal, ScriptedServer, submit, wait } from '../scripted';

useDom();

let server: ScriptedServer;
let model: Model;

/** Draw a page anew, as after a reload. */
async function open(page: Parameters<typeof show>[0], ms = 0): Promise<void> {
  show(() => null);
  show(page, model);
  await wait();
  await wait(ms);
}

const field = (name: string): HTMLInputElement => one(`#field-${name}`);
const invalid = (): string[] => all('[aria-invalid=true]').map(({ id }) => id.replace('field-', ''));
const steps = (): unknown[] => all('[data-step]').map(({ dataset }) => dataset.step);

describe('the form “Try it”', () => {
  const setting = (name: string, value: string, more = false): object => {
    return { name, option: `--${name}`, label: name.toUpperCase(), help: '', value, kind: 'text', more };
  };
  const fields = [setting('rounds', '5'), setting('strategy', 'fedavg'), setting('strategy_settings', '', true)];
  const checked = (problems = {}): object => ({ problems, notices: [], toml: 'a = 1', command: 'fedbus run start' });
  const page = (like = '') => open(() => h(TryIt, { like, data: '', showsAll: false }), 250);
  const canStart = (): boolean => !withText<HTMLButtonElement>('button', 'Start').disabled;

  beforeEach(() => {
    const answers = { 'runs/new': { fields }, 'runs/new?like=old': { fields }, 'runs/check': checked() };
    server = new ScriptedServer({ ...answers, runs: { run: 'new' } });
    model = server.dashboard();
  });

  test('sends only the changed settings, and those of a strategy only with that strategy', async () => {
    await page();
    await enter(field('strategy_settings'), 'mu=1');
    await enter(field('name'), 'mine');
    await enter(field('strategy'), 'fedadam');
    await submit(one('#new-run'));
    const settings = { strategy: 'fedadam', strategy_settings: '' };
    expect([server.got('runs'), location.hash]).toEqual([
      [{ name: 'mine', like: '', data: '', settings }],
      '#/runs/new',
    ]);
  });

  test('checks once the typing pauses, and cannot start before the first result', async () => {
    await open(() => h(TryIt, { like: '', data: '', showsAll: false }), 249);
    await enter(field('rounds'), '7');
    await wait(249);
    expect([server.got('runs/check'), canStart()]).toEqual([[], false]);
    await wait(1);
    expect([server.got('runs/check'), canStart()]).toMatchObject([[{ settings: { rounds: '7' } }], true]);
  });

  test('keeps a draft for each origin of its data, until its run has started', async () => {
    const roundsOn = (like: string): Promise<string> => page(like).then(() => field('rounds').value);
    await page();
    await enter(field('rounds'), '7');
    server.answers.runs = () => refusal('run_exists');
    await submit(one('#new-run'));
    expect([texts('#new-run .problem'), canStart()]).toEqual([['It is refused.'], true]);
    server.answers['runs/old/events'] = () => new Promise(() => undefined);
    expect([await roundsOn('old'), await roundsOn('')]).toEqual(['5', '7']);
    server.answers.runs = { run: 'new' };
    await submit(one('#new-run'));
    expect(await roundsOn('')).toBe('5');
  });

  test.each([
    [{ rounds: 'too many' }, ['rounds'], [], false],
    [{ strategy_settings: 'unknown' }, ['strategy_settings'], [], true],
    [{ name: 'taken' }, ['name'], [], true],
    [{ '': '“STRATEGY” fedavg conflicts' }, ['strategy'], ['“STRATEGY” fedavg conflicts'], true],
    [{ gone: 'no such field' }, [], ['no such field'], false],
  ])('shows the problems %j where they belong, and no way to start', async (problems, marked, general, isUnfolded) => {
    server.answers['runs/check'] = checked(problems);
    await page();
    expect([invalid(), texts('#new-run .problem')]).toEqual([marked, general]);
    expect([one<HTMLDetailsElement>('.form-fold').open, canStart(), all('#command')]).toEqual([isUnfolded, false, []]);
  });
});

describe('a run with visitors', () => {
  const PAGE = { address: 'shop.example', owner: 'Shop', policy: '', gateway: BASE };
  const preview = { token: 'public', owner: 'Shop', policy: '' };
  const code = { html: '<code>', link: 'link', preview, origin: 'shop', token_id: 'id', clients: 9, warning: '' };
  const progress = (ms = 700) => open(() => h(VisitorProgress, { api: server.api, run: 'shop' }), ms);

  beforeEach(() => {
    server = new ScriptedServer({
      'visitor-runs/check': { problems: {}, command: '' },
      'pages/check': { problems: {} },
      'visitor-runs': { run: 'shop' },
      'visitor-runs/shop': { phase: 'started', detail: '' },
      'runs/shop/pages': code,
    });
    model = server.dashboard();
  });

  async function request(): Promise<void> {
    await open(() => h(VisitorForm, { api: server.api }));
    await click(all('[type=radio]')[2]!);
    const typed = { classes: 'robin\nwren', visitors: '2', address: PAGE.address, owner: PAGE.owner };
    for (const [name, value] of Object.entries(typed)) await enter(field(name), value);
    await submit();
  }

  test.each([
    ['visitor-runs/check', 'classes'],
    ['pages/check', 'owner'],
  ])('does not start if %s finds a problem, which goes once its field is edited', async (path, name) => {
    server.answers[path] = { problems: { [name]: 'wrong' }, command: '' };
    await request();
    expect([server.got('visitor-runs'), invalid(), document.activeElement]).toEqual([[], [name], field(name)]);
    await enter(field(name), 'other');
    expect(invalid()).toEqual([]);
  });

  test('gets one token without asking, and shows its code again after a reload', async () => {
    await request();
    expect(server.got('visitor-runs')).toEqual([
      { name: '', examples: 'photos', classes: 'robin\nwren', visitors: '2' },
    ]);
    await progress();
    await progress();
    expect([server.got('runs/shop/pages'), texts('#embed-code')]).toEqual([[PAGE], ['<code>']]);
    expect(server.got('pages/check')).toEqual([{ ...PAGE, is_trial: true }, PAGE]);
    await open(() => h(VisitorForm, { api: server.api }));
    expect([field('classes').value, field('owner').value]).toEqual(['', 'Shop']);
  });

  test('that another tab has requested gets no token without asking', async () => {
    await progress();
    expect([server.got('runs/shop/pages'), all('#embed-form').length]).toEqual([[], 1]);
  });

  test('is followed through a lost connection, until it has started', async () => {
    const phases = [{ phase: 'building', detail: '' }, null, { phase: 'starting', detail: '' }];
    server.answers['visitor-runs/shop'] = () =>
      phases.length > 0 ? (phases.shift() ?? lost()) : { phase: 'started', detail: '' };
    const current = [];
    await progress(0);
    for (let poll = 0; poll < 5; poll++) {
      await wait(700);
      current.push(steps().indexOf('current'));
    }
    expect([current, server.got('visitor-runs/shop').length]).toEqual([[0, 0, 1, 2, 2], 4]);
  });

  test('that fails keeps its form', async () => {
    await request();
    server.answers['visitor-runs/shop'] = () => refusal('run_unknown');
    await progress();
    expect([texts('[role=alert]'), steps()]).toEqual([['It is refused.'], []]);
    await open(() => h(VisitorForm, { api: server.api }));
    expect(field('classes').value).toBe('robin\nwren');
  });

  test('gets no token for a faulty page, and its code is replaced only after a question', async () => {
    await open(() => h(EmbedCode, { run: 'shop' }));
    server.answers['pages/check'] = { problems: { address: 'wrong' } };
    await submit();
    expect(server.got('runs/shop/pages')).toEqual([]);
    server.answers['pages/check'] = { problems: {} };
    await submit();
    for (const agrees of [false, true]) {
      await click('Code for another site');
      await answerQuestion(agrees);
      expect(all('#embed-code')).toHaveLength(agrees ? 0 : 1);
    }
  });

  test('has no form for the code without the right to create tokens, or in a file', async () => {
    await open(() => h(EmbedCode, { run: 'shop.file' }));
    expect(textOf()).toBe('');
    model.me = { ...model.me!, steers: false };
    await open(() => h(EmbedCode, { run: 'shop', isRequested: true }));
    expect([server.requests, all('form'), texts('pre')[0]]).toEqual([
      [],
      [],
      expect.stringContaining('--role train --run shop'),
    ]);
  });
});

describe('the page “Train at sites”', () => {
  const site = (name: string, state: string, budget: object | null = null): SiteState =>
    SiteState({ site: name, state, budget }, 'site');
  const line = (run: string, status: string, is_at_sites = true) => ({ run, status, is_at_sites }) as RunLine;

  function page(sites: SiteState[], runs: RunLine[] = [], gateway = BASE): void {
    Object.assign(model, { sites, runList: runs });
    show(() => h(AtSites, { gateway }), model);
  }

  beforeEach(() => {
    model = newModel();
  });

  test('ticks off a step for invited sites, for connected ones, and for a new run', () => {
    const earlier = [line('old', 'completed'), line('open', 'waiting'), line('simulated', 'running', false)];
    const stages: [SiteState[], RunLine[]][] = [
      [[site('lyon', 'revoked')], earlier],
      [[site('lyon', 'away')], earlier],
      [[site('lyon', 'connected')], earlier],
      [[site('lyon', 'connected')], [...earlier, line('quick', 'completed')]],
    ];
    for (const [current, [sites, runs]] of stages.entries()) {
      page(sites, runs);
      expect(steps()).toEqual([...Array(current).fill('done'), 'current', ...Array(3 - current).fill('later')]);
    }
    expect(texts('[data-step] a')).toEqual(['quick']);
  });

  test('writes commands for the connected sites, with the column as one word, and only for a table', async () => {
    page([site('lyon', 'connected'), site('bern', 'away', { left: 1 }), site('oslo', 'connected')]);
    await enter(field('column'), " patient's state ");
    expect(textOf(one('#start-commands'))).toBe(
      String.raw`fedbus site schema --sites lyon,oslo --label 'patient'\''s state' -o schema.json && ` +
        'fedbus run start --sites lyon,oslo --like schema.json --model additive --start-round',
    );
    await click(all('[type=radio]')[2]!);
    expect(textOf(one('#start-commands'))).toMatch(/oslo -o schema.json .* --model timm\//);
  });

  test('invites the owners of unlabelled photos, and keeps their links through a failed start', async () => {
    const link = { site: 'annas-shop', link: `${BASE}site.html#token=fb_secret`, commands: 'join fb_secret' };
    server = new ScriptedServer({
      'site-runs/check': { problems: {}, command: '' },
      'site-runs': { run: 'parts', links: [link] },
      'site-runs/parts': { phase: 'failed', detail: 'the hub does not answer' },
    });
    model = server.dashboard();
    page([site('bern', 'away'), site('lyon', 'connected'), site('oslo', 'revoked'), site('rome', 'connected')]);
    await click(all('[type=radio]')[3]!);
    await enter(field('classes'), 'scratch\ndent');
    await enter(field('owners'), '東京');
    await click(all('[type=checkbox]')[2]!);
    await submit(one('#photo-sites-form'));
    expect([invalid(), server.got('site-runs')]).toEqual([['owners', 'name', 'by'], []]);
    await enter(field('owners'), "Anna's shop");
    await enter(field('name'), 'parts');
    await enter(field('by'), 'Maria');
    await submit(one('#photo-sites-form'));
    const form = { name: 'parts', by: 'Maria', classes: 'scratch\ndent', address: model.api!.base };
    expect(server.got('site-runs')).toEqual([{ ...form, sites: ['bern', 'lyon'], owners: ['annas-shop'] }]);
    expect(texts('.address')).toEqual([link.link]);
    expect(JSON.stringify([{ ...sessionStorage }, { ...localStorage }])).not.toContain('fb_secret');
    await wait(700);
    await wait();
    expect([textOf(one('.problem')), field('classes').value]).toEqual([
      expect.stringMatching(/^The hub/),
      form.classes,
    ]);

    server.answers['site-runs'] = { run: 'parts', links: [] };
    server.answers['site-runs/parts'] = { phase: 'started', detail: '' };
    page([site('annas-shop', 'away')]);
    await submit(one('#photo-sites-form'));
    await wait(700);
    await wait();
    expect(server.got('site-runs').at(-1)).toEqual({ ...form, sites: ['annas-shop'], owners: [] });
    expect([texts('.address'), one('.preparing a').getAttribute('href')]).toEqual([[link.link], '#/runs/parts']);
  });

  test.each([
    ['connected', true],
    ['away', true],
    ['revoked', false],
  ])('writes no start command that ignores the budget of a site that is %s', (state, hasBudget) => {
    page([site('lyon', state, { left: 1 })]);
    expect(textOf(one('#start-commands')).includes('run start --sites all')).toBe(!hasBudget);
  });

  test.each([
    [`a,${'b'.repeat(40)}`, [`FEDBUS_GATEWAY_URL=https://gateway.invalid fedbus site invite a ${'b'.repeat(40)}`]],
    [`a ${'b'.repeat(41)}`, []],
    ['a -b', []],
  ])('invites "%s" with %j', async (names, commands) => {
    page([]);
    await enter(field('sites'), names);
    expect(texts('#invite-command')).toEqual(commands);
  });

  test.each([
    ['http://localhost:8080/', 1],
    ['http://127.0.0.2/', 1],
    ['https://localhost.example/', 0],
  ])('has for the address %s %i warnings that others cannot reach it', (gateway, count) => {
    page([], [], gateway);
    expect(all('.caution')).toHaveLength(count);
  });
});
