// @vitest-environment happy-dom
/** The page "Take part", with the terms of runs and the progress of a task. */
import { describe, expect, test, vi } from 'vitest';
import { OpenRunsConsent } from '../../src/dashboard/parts/consent';
// The page imports this on demand, which would take longer than the tests wait.
import '../../src/privacy/statements';
import { Demands } from '../../src/tab/demands';
import { all, click, one, textOf, texts, useDom } from '../dom';
import { protectionOf } from '../privacy/helpers';
import { CLASSES } from './story';
import { attributes, has, lengths, lineOf, numbers, pause, redraw, reply, table, visit, type Visit } from './visit';

useDom();

/** Open the page. `tab` replaces parts of the tab, whose training code is not loaded by default. */
const open = (runs: object[], tab: object = {}, own: string | null = null): Promise<Visit> =>
  visit('#/train', [], { runs }, (model) => {
    const demands = new Demands(localStorage, true);
    demands.subscribe(model.drawNow);
    const loadConsent = async () => OpenRunsConsent;
    Object.assign(model, { tab: { name: 'tab', participation: null, demands, loadConsent, ...tab } });
    if (own !== null) vi.spyOn(model.own, 'run', 'get').mockReturnValue(own);
  });

describe('the terms of the open runs', () => {
  const [own, north] = protectionOf({ noise: 0.4 }).helpers;
  const masked = lineOf('r', { is_protected: true, helpers: { own, north } });
  const stored = (): Demands => new Demands(localStorage, true);
  /** Return the headings of the runs for which the tab refuses to train. */
  const refused = (): string[] => all('.terms:has([role=alert])').flatMap((terms) => texts('h3', terms));

  async function openTerms(...args: Parameters<typeof open>): Promise<void> {
    await open(...args);
    await vi.dynamicImportSettled();
    await pause();
  }

  test('are shared by plain runs, which a person can rule out', async () => {
    await openTerms([
      lineOf('a'),
      masked,
      lineOf('b'),
      lineOf('c', { status: 'failed' }),
      lineOf('d', { is_at_sites: true }),
    ]);
    expect([texts('.terms h3'), refused()]).toEqual([['Runs a, b', 'Run r'], []]);
    expect(texts('.terms li code')).toEqual([own!.key, north!.key]);
    await click(one('.demands input'));
    expect([stored().policy.requiresProtection, refused()]).toEqual([true, ['Runs a, b']]);
  });

  test("are too weak only for the run that would get the person's own examples", async () => {
    await openTerms([masked], {}, 'other');
    expect(refused()).toEqual([]);
    await openTerms([masked], {}, 'r');
    expect(refused()).toEqual(['Run r']);
  });

  test('name no helper if a signature is forged', async () => {
    await openTerms([lineOf('r', { helpers: { own, north: { ...north, signature: own!.signature } } })]);
    expect([has('.terms li code'), textOf(one('.terms'))]).toEqual([false, expect.stringContaining('signature')]);
  });

  test('ask about a changed key, unless trusting it would not help', async () => {
    stored().trust('north', 'earlier');
    stored().readLink('#helpers=south:key');
    await openTerms([masked]);
    expect([refused(), has('.terms button')]).toEqual([['Run r'], false]);
    expect(one<HTMLInputElement>('.demands input')).toMatchObject({ checked: true, disabled: true });
    history.replaceState(null, '', '#/train?helpers=south:key');
    for (const agrees of [false, true]) {
      await click('Remove the pins');
      await reply(agrees);
      expect([stored().policy.pins.size, location.hash.includes('south')]).toEqual(agrees ? [0, false] : [1, true]);
    }
    expect(texts('.terms .banner code')).toEqual(['earlier', north!.key]);
    await click('trust the new key');
    expect([stored().policy.known.get('north'), refused()]).toEqual([north!.key, []]);
  });
});

describe('a training tab', () => {
  const rows = { count: 3, size: 2, data: Float32Array.of(1, 2, 3, 4, 5, 6) };
  const contents = {
    exhibit: { type: 'rows', rows },
    tokenizer: null,
    classes: CLASSES,
    select: 'mismatched',
    kind: 'vectors',
  };
  const held = {
    task: { run: 'shop', round: 4, user: 'bo', labels: [0, 1, 2] },
    stage: 'training',
    contents,
    predictions: [0, 2],
    progress: { share: 0.35, trained_images: 7, loss: 0.5, mismatched_images: 1, images_seen: 2 },
  };
  const uploads = [
    { size: 1_000, acknowledged: 1_000 },
    { size: 3_000, acknowledged: 200 },
  ];

  function participationWith(changes: object) {
    const idle = { running: true, connection: 'open', speedReason: 'fast', engine: '', problem: '', download: null };
    const view = { ...idle, current: null, shown: null, uploads: [], done: 12, ownDone: 0, ...changes };
    return { view, state: 'training', screen: { problem: '' }, start: vi.fn(), pause: vi.fn() };
  }

  test('shows the progress of its task, and judges only the examples that it has predicted', async () => {
    const participation = participationWith({ current: held, shown: held, uploads });
    const page = await open([lineOf('shop')], { participation });
    expect(texts('#client dd')).toEqual(['12', '7', '0.500', '30%']);
    expect([numbers('.phase'), lengths('#client .fill', 'width'), numbers('header.top .chip')]).toEqual([
      [1, 2],
      [35],
      [35],
    ]);
    expect(table('#client tbody')).toEqual(['cat | cat | 1 | 2', 'dog | fox | 3 | 4', 'fox | … | 5 | 6']);
    expect(attributes('#client tbody tr', 'data-match')).toEqual(['yes', 'no', 'unknown']);
    const uploading = { ...held, stage: 'uploading', contents: { ...contents, own: true } };
    Object.assign(participation.view, { current: uploading, shown: uploading });
    await redraw(page);
    expect([lengths('#client .fill', 'width'), numbers('header.top .chip'), has('#client td')]).toEqual([
      [100],
      [100],
      false,
    ]);
    await click('Pause');
    expect([participation.pause.mock.calls.length, has('#start')]).toEqual([1, false]);
  });

  test('can start again after its code has failed to load', async () => {
    const participation = participationWith({});
    await open([], { load: vi.fn().mockRejectedValueOnce(new Error('no script')).mockResolvedValue(participation) });
    await click('Start training');
    expect(texts('#problem')).toEqual([expect.stringContaining('no script')]);
    await click('Start training');
    expect([has('#problem'), participation.start.mock.calls.length]).toEqual([false, 1]);
  });
});
