// @vitest-environment happy-dom
/** What the cards for a person's own examples hand to the tab's training client, and when they must not. */
import { type ComponentChildren, h } from 'preact';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { Model, type OpenRun } from '../../src/dashboard/model';
import { OwnRows } from '../../src/dashboard/own/rows';
import { OwnTexts } from '../../src/dashboard/own/texts';
import { PLAIN_OFFER, RunOffer } from '../../src/dashboard/parts/offer';
import type { Offer } from '../../src/privacy/offer';
import { NO_DEMANDS } from '../../src/privacy/policy';
import { Playback } from '../../src/runs/playback';
import type { Manifest } from '../../src/schemas/generated/manifest';
import { TableSchema } from '../../src/schemas/generated/tables';
import '../../src/tables/csv_rows';
import type { OwnExamples } from '../../src/training/own_examples';
import { readTokens, readVectors } from '../../src/training/shards';
import { all, click, enter, one, show, texts, useDom } from '../dom';
import { termsOf } from '../privacy/helpers';
import { answerQuestion, chooseFiles, submit, wait } from '../scripted';

useDom();

const CLASSES = ['ham', 'spam', 'eggs'];

let model: Model;
let run: OpenRun;
let offer: Offer;
let card: () => ComponentChildren;
/** The class that the model predicts for every example, or null while it has not. */
let predicted: number | null;
let given: (OwnExamples | null)[];
let demands: { policy: typeof NO_DEMANDS };

const draw = (): void => show(() => h(RunOffer.Provider, { value: offer }, card()), model);

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  offer = PLAIN_OFFER;
  predicted = 1;
  given = [];
  demands = { policy: NO_DEMANDS };
  const participation = {
    view: { problem: '', ownProblem: '', ownDone: 0 },
    guessesFor: (_: string, shard: unknown) =>
      shard && predicted !== null ? Array(200).fill([{ index: predicted, share: 1 }]) : null,
    trainOn: (examples: OwnExamples | null) => given.push(examples),
    start: () => undefined,
  };
  const tab = { participation, demands, load: async () => participation };
  model = new Model(null, draw, () => tab as never);
  run = { playback: new Playback('shop'), feed: null, object: async () => null };
});

const trainButton = (): HTMLButtonElement => one('#train-own');
const menus = (): HTMLSelectElement[] => all('.example select');

async function addFile(text: string): Promise<void> {
  draw();
  await wait();
  await chooseFiles(one('[type=file]'), new File([text], 'mine.csv'));
  await vi.dynamicImportSettled();
  await wait();
}

describe('texts', () => {
  beforeEach(() => {
    const spec = { tokens: 2, vocabulary: 256, padding: 0, classes: CLASSES };
    card = () => h(OwnTexts, { run, manifest: { files: {} } as Manifest, texts: spec });
  });

  async function corrected(): Promise<void> {
    await addFile(' a \r\n\r\nbcd\n');
    await enter(menus()[1]!, '2');
  }

  test.each([null, 'shop'])('go to one run with the labels and terms that were shown (token for %s)', async (only) => {
    const terms = termsOf();
    offer = { state: 'open', terms };
    model.me = { run: only } as never;
    await corrected();
    expect([given, texts('[data-match=no] p')]).toEqual([[], ['bcd']]);
    await click(trainButton());
    expect(given).toEqual([{ shard: expect.anything(), labels: [1, 2], run: 'shop', terms, isPublic: only !== null }]);
    expect([...readTokens(given[0]!.shard).data]).toEqual([97, -1, 98, 99]);
    predicted = 0;
    draw();
    expect([texts('[data-match=no] p'), all('#train-own')]).toEqual([['a', 'bcd'], []]);
  });

  test.each<[string, () => unknown]>([
    ['the model has not predicted them', () => (predicted = null)],
    ['the helpers have not signed', () => (offer = { state: 'awaiting', helpers: ['north'] })],
    ['the run has too little noise', () => (offer = { state: 'open', terms: termsOf({ noise: 0.4 }) })],
    ['the person demands masks', () => (demands.policy = { ...NO_DEMANDS, requiresProtection: true })],
    ['the run trains on mistakes, and there is none', () => enter(menus()[1]!, '1')],
  ])('cannot be trained on while %s', async (_, arrange) => {
    await corrected();
    expect(trainButton().disabled).toBe(false);
    await arrange();
    draw();
    expect(trainButton().disabled).toBe(true);
  });

  test.each<[string, () => Promise<unknown>, number]>([
    ['a click on the button', () => click('Stop using them'), 2],
    ['another label', () => enter(menus()[0]!, '0'), 2],
    ['a removal', () => click('Remove').then(() => answerQuestion(true)), 1],
  ])('are taken back by %s', async (_, act, left) => {
    await corrected();
    await click(trainButton());
    await click('Remove');
    await answerQuestion(false);
    expect(given).toHaveLength(1);
    await act();
    expect([given.slice(1), menus().length, all('#train-own').length]).toEqual([[null], left, 1]);
  });

  test('can only be tried after the run’s end', async () => {
    run.playback.view.finished_at = '2026-01-01T00:00:00Z';
    await corrected();
    expect([menus().length, all('#train-own')]).toEqual([2, []]);
  });

  test('are at most 200, and a blank one is none', async () => {
    draw();
    await wait();
    await enter(one('textarea'), '  ');
    await submit();
    const { texts: list } = model.own;
    expect(list.chosen).toEqual([]);
    card = () => null;
    await list.add(Array(200).fill({ item: 'a', label: null }));
    expect(list.problem).toBe('');
    await list.add([{ item: 'b', label: null }]);
    expect([list.chosen.length, list.chosen.at(-1)!.item, list.problem !== '']).toEqual([200, 'a', true]);
  });
});

describe('rows', () => {
  function useTable(label: object, classes: string[]): void {
    const columns = ['age', 'pulse'].map((name) => ({ type: 'number', name, low: 0, high: 200 }));
    const schema = TableSchema({ columns, label: { name: 'kind', ...label } }, 'schema');
    const scaling = { mean: [40, 60], deviation: [5, 20], columns: [] };
    card = () => h(OwnRows, { run, schema, scaling, classes });
  }

  test('of a file are standardised, and one whose label is missing, unknown or ambiguous is left out', async () => {
    const classes = ['ham', 'spam', 'Eggs', 'EGGS'];
    useTable({ type: 'classes', classes }, classes);
    await addFile('pulse,kind,age\n80,HAM,50\n60,eggs,40\n60,EGGS,40\n60,cheese,40\n20,,35\n');
    await click(trainButton());
    expect(given[0]!.labels).toEqual([0, null, 3, null, null]);
    expect([...readVectors(given[0]!.shard).data]).toEqual([2, 1, 0, 0, 0, 0, 0, 0, -1, -2]);
    expect(texts('.problem').join()).toContain('3 rows');
  });

  test('of a regression get the nearest level, and are neither right nor wrong', async () => {
    useTable({ type: 'quantity', low: 0, high: 50, levels: [0, 10, 50] }, ['0', '10', '50']);
    await addFile('age,pulse,kind\n50,80,31\n');
    for (const [index, value] of ['45', '100'].entries()) await enter(all('.row-form input')[index]!, value);
    await submit();
    await enter(all('.example input')[1]!, '4');
    await click(trainButton());
    expect([given[0]!.labels, [...readVectors(given[0]!.shard).data]]).toEqual([
      [2, 0],
      [2, 1, 1, 2],
    ]);
    expect(all('[data-match=no]')).toEqual([]);
  });
});
