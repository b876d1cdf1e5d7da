// @vitest-environment happy-dom
/** From chosen files to the form of a run: the upload, its preparation, and the corrections of how it is read. */
import { h } from 'preact';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import type { Model } from '../../src/dashboard/model';
import { TryIt } from '../../src/dashboard/starting/try_it';
import { all, click, enter, one, rows, show, texts, useDom, withText } from '../dom';
import { answerQuestion, chooseFiles, lost, refusal, ScriptedServer, wait } from '../scripted';

useDom();

const ID = '0123456789abcdef';
const PATH = `data/${ID}`;
const MODEL = { name: 'linear', reason: 'few rows', parameters: 12 };
const READY = {
  id: ID,
  name: 'heart.csv',
  files: 1,
  size: 9,
  phase: 'over',
  ahead: 0,
  is_prepared: true,
  model: MODEL,
};
const column = (name: string): object => ({ name, type: 'number', content: '1 to 9' });
const SUMMARY = {
  name: 'heart',
  kind: 'vectors',
  form: 'table',
  examples: 70,
  held_out: 30,
  owners: 0,
  label: 'ill',
  class_count: 2,
  classes: [
    { name: 'no', users: 70, held_out: 10 },
    { name: 'yes', users: 0, held_out: 20 },
  ],
  columns: ['age', 'pulse', 'height'].map(column),
  left_out: [{ name: 'id', reason: 'an id' }],
};

let server: ScriptedServer;
let model: Model;
let state: Record<string, unknown>;
let summary: Record<string, unknown>;
let list: Record<string, unknown>;

beforeEach(() => {
  state = { ...READY };
  summary = { ...SUMMARY };
  list = { problem: '', max_files: 9, max_bytes: 1e9, entries: [state] };
  server = new ScriptedServer({
    data: (body: unknown) => (body ? state : list),
    [PATH]: () => state,
    [`${PATH}/summary`]: () => summary,
    [`${PATH}/files`]: {},
    [`${PATH}/delete`]: {},
    [`${PATH}/prepare`]: (body: object) => Object.assign(state, body),
    [`runs/new?data=${ID}`]: { fields: [] },
    'runs/check': { problems: {}, notices: [], toml: '', command: '' },
  });
  model = server.dashboard();
});

async function open(data = ID): Promise<void> {
  show(() => h(TryIt, { like: '', data, showsAll: false }), model);
  await wait();
}

const sentOptions = (): unknown[] => server.got(`${PATH}/prepare`).map((body) => Object(body).options);

describe('an upload', () => {
  const chosen = (...sizes: number[]) => {
    const files = sizes.map((size, index) => ({ path: `${index}.csv`, file: new Blob([new Uint8Array(size)]) }));
    return { name: 'tables', files, hidden: 0 };
  };
  const paths = (): string[] => server.requests.map(({ path }) => path.replace(`${PATH}/`, ''));

  test('announces the visible files, sends them, and becomes the chosen data', async () => {
    await open('');
    const files = [new File(['abc'], 'a.csv'), new File(['secret'], '.env'), new File(['defg'], 'b.csv')];
    await chooseFiles(one('[type=file]'), ...files);
    expect(server.got('data').filter(Boolean)).toEqual([{ name: 'a.csv and 1 more', files: 2, size: 7 }]);
    expect([sentOptions().length, location.hash]).toEqual([1, `#/new?data=${ID}`]);
  });

  test('repeats a lost request, counts its bytes once, and takes no second upload meanwhile', async () => {
    const { dataUpload } = model;
    const sent: number[] = [];
    server.answers[`${PATH}/files`] = () => (sent.push(dataUpload.sent) === 2 ? lost() : {});
    void dataUpload.start(chosen(1_200_000, 5), vi.fn());
    void dataUpload.start(chosen(1), vi.fn());
    await wait();
    await wait(250);
    expect(paths()).toEqual(['data', 'files', 'files', 'files', 'prepare']);
    expect(sent.map((bytes) => Math.round(bytes / 1e3))).toEqual([0, 1_000, 1_000]);
    expect(dataUpload).toMatchObject({ sent: 1_200_005, size: 1_200_005, isSending: false, problem: '' });
  });

  test('that is refused is neither repeated nor prepared, and its problem is not that of the next', async () => {
    const { dataUpload } = model;
    server.answers[`${PATH}/files`] = () => refusal('upload_refused');
    await dataUpload.start(chosen(1_200_000), vi.fn());
    expect([paths(), dataUpload.problemOf(ID), dataUpload.problemOf('')]).toEqual([
      ['data', 'files'],
      'It is refused.',
      '',
    ]);
    await dataUpload.start(chosen(), vi.fn());
    expect([paths().length, dataUpload.problemOf(ID), dataUpload.problemOf('') !== '']).toEqual([2, '', true]);
  });

  test('is not offered by a gateway that cannot store files', async () => {
    list.problem = 'the folder is read-only';
    await open('');
    expect([all('[type=file]'), model.onDroppedFiles, all('#no-uploads').length]).toEqual([[], null, 1]);
  });

  test('is listed only once it is complete', async () => {
    list.entries = [READY, { ...READY, id: 'f'.repeat(16), phase: 'uploading' }];
    await open('');
    expect(all<HTMLOptionElement>('#what-from option').map(({ value }) => value)).toEqual(['', PATH]);
  });

  test.each([false, true])('is deleted only if the person agrees (%s)', async (agrees) => {
    await open();
    await click('Delete these files');
    await wait();
    await answerQuestion(agrees);
    expect([server.got(`${PATH}/delete`).length, location.hash !== '']).toEqual([agrees ? 1 : 0, agrees]);
  });
});

describe('a preparation', () => {
  test('is polled until it is over, and the run can start only with its model', async () => {
    const stages = [
      { phase: 'waiting', ahead: 2 },
      { phase: 'preparing', done: 3, total: 12 },
      { phase: 'preparing', is_prepared: true },
      { phase: 'preparing', is_prepared: true },
      READY,
      READY,
    ];
    const shown = [];
    for (const [index, stage] of stages.entries()) {
      state = { ...READY, is_prepared: false, model: null, ...stage };
      await (index === 0 ? open() : wait(400));
      const buttons = all<HTMLButtonElement>('#new-run [type=submit]').map(({ disabled }) => (disabled ? 'off' : 'on'));
      shown.push([...all('[role=progressbar]').map((bar) => bar.getAttribute('aria-valuenow')), ...buttons].join());
    }
    expect(shown).toEqual(['', '25', 'off', 'off', 'off', 'on']);
    expect([server.got(PATH).length, server.got(`${PATH}/summary`).length, sentOptions()]).toEqual([5, 1, []]);
  });

  test('that a restart has interrupted is started again with its options, but only once', async () => {
    Object.assign(state, { model: null, options: { label: 'age' } });
    await open();
    await wait(10_000);
    expect(sentOptions()).toEqual([{ label: 'age' }]);
  });

  test.each([
    [lost, 2],
    [() => refusal('data_unknown'), 1],
  ])('is asked for again only after a lost connection (%#)', async (failure, requests) => {
    server.answers[PATH] = failure;
    await open();
    server.answers[PATH] = state;
    await wait(3_000);
    expect([server.got(PATH).length, all('#own-data').length]).toEqual([requests, requests - 1]);
  });

  test('does not get its old options back from a late response', async () => {
    state.phase = 'preparing';
    await open();
    let respond!: (old: object) => void;
    server.answers[PATH] = () => new Promise((resolve) => (respond = resolve));
    server.answers[`${PATH}/prepare`] = () => new Promise(() => undefined);
    await wait(400);
    await enter(one('#option-label'), 'age');
    respond(READY);
    await wait();
    await enter(one('#option-decimal'), ',');
    expect([sentOptions(), all('#new-run')]).toEqual([[{ label: 'age' }, { label: 'age', decimal: ',' }], []]);
  });
});

describe('prepared data', () => {
  test('show their counts, and mark a class without training examples', async () => {
    await open();
    expect(texts('#own-data dd')).toEqual(['70', '30', '2', '3']);
    expect(rows('#labels tbody').map((row) => row.join())).toEqual(['no,,80', 'yes,,20']);
    expect(all('#labels .fill').map(({ style }) => style.width)).toEqual(['100%', '25%']);
    expect(texts('#labels [data-tone=loss]')).toEqual(['20']);
  });

  test.each([
    [12, 12, []],
    [13, 40, ['More classes (28)']],
  ])('with %i listed classes of %i fold away %j', async (length, count, folded) => {
    const classes = Array.from({ length }, (_, index) => ({ name: `c${index}`, users: 1, held_out: 0 }));
    Object.assign(summary, { classes, class_count: count });
    await open();
    expect([texts('#labels summary'), all('#labels tbody tr').length]).toEqual([folded, length]);
  });

  test('show the distribution of a number, rows beside their labels, and what was skipped', async () => {
    Object.assign(summary, {
      quantity: { low: 1999, high: 2024.5, bars: [2, 8, 1] },
      labels: ['2000', '2001'],
      header: ['age', 'pulse'],
      rows: [
        ['4', '5'],
        ['6', '7'],
      ],
      skipped: [{ source: 'row 3', reason: 'no label' }],
      skipped_count: 5,
    });
    await open();
    expect(all('.histogram i').map(({ style }) => style.height)).toEqual(['25%', '100%', '12.5%']);
    expect(rows('#examples table').map((row) => row.join())).toEqual(['ill,age,pulse', '2000,4,5', '2001,6,7']);
    expect(texts('#examples .lead, #own-data details .lead').map((text) => /\d+/.exec(text)![0])).toEqual(['4', '1']);
  });

  test('are read again with each correction on top of the earlier ones, until all are undone', async () => {
    summary.findings = [{ kind: 'gap', evidence: 'many -9', advice: 'name it', options: ['--gap-code', '-9'] }];
    await open();
    for (const correct of [
      withText('#columns label', 'pulse').firstChild as HTMLElement,
      'Apply',
      'Undo all choices',
    ]) {
      await click(correct);
      await wait();
    }
    expect(sentOptions()).toEqual([{ without: ['pulse'] }, { without: ['pulse'], gap_code: ['-9'] }, {}]);
    expect(all<HTMLInputElement>('#columns input').map(({ checked }) => checked)).toEqual([true, true, true, false]);
    expect(texts('button')).not.toContain('Undo all choices');
  });

  test('ask a question at its option, which is unfolded and has nothing chosen', async () => {
    const problem = { code: 'ambiguous', message: 'Which sign?', option: 'decimal', choices: ['.', ','] };
    Object.assign(state, { problem, model: null, options: { decimal: '.' } });
    await open();
    const menu = one<HTMLSelectElement>('#option-decimal');
    expect([all('[aria-invalid=true]'), menu.value, menu.closest('details')!.open]).toEqual([[menu], '', true]);
    expect([texts('#about-option-decimal'), all('.problem, #suggested-model'), sentOptions()]).toEqual([
      ['Which sign?'],
      [],
      [],
    ]);
  });

  test.each([
    [false, 'own-data'],
    [true, 'suggested-model'],
  ])('show a problem in the card of the step that has failed (read: %s)', async (is_prepared, card) => {
    Object.assign(state, { problem: { code: 'failed', message: 'It failed.' }, model: null, is_prepared });
    await open();
    expect(all('.problem').map((problem) => problem.closest('[id]')!.id)).toEqual([card]);
  });
});
