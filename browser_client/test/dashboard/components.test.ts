/** What components return for a state, without a DOM. */
import { type ComponentChildren, h, isValidElement, render, toChildArray, type VNode } from 'preact';
import { afterEach, expect, test, vi } from 'vitest';
import { ModelContext } from '../../src/dashboard/context';
import type { Model, OpenRun } from '../../src/dashboard/model';
import { TrainPage } from '../../src/dashboard/pages/train';
import { ClassMeasures, MAX_CLASSES } from '../../src/dashboard/parts/class_measures';
import { FileButton } from '../../src/dashboard/parts/elements';
import { useCriterion } from '../../src/dashboard/parts/learning_curves';
import { HelperSteps } from '../../src/dashboard/parts/privacy';
import * as runObjects from '../../src/dashboard/run_objects';
import type { RoundView } from '../../src/runs/round_view';
import type { RunView } from '../../src/runs/run_view';

afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
});

/** Call a component that has hooks. Its result is not drawn, so Preact needs no real document. */
function resultOf(component: () => ComponentChildren, model: object = {}): ComponentChildren {
  let result: ComponentChildren;
  const Caller = (): null => {
    result = component();
    return null;
  };
  vi.stubGlobal('document', {});
  render(h(ModelContext.Provider, { value: model as Model }, h(Caller, null)), {} as HTMLElement);
  return result;
}

const textOf = (tree: ComponentChildren): string =>
  toChildArray(tree)
    .map((node) => (isValidElement(node) ? textOf(node.props.children) : String(node)))
    .join('');

/** Return the text of each cell, by row. */
const rowsOf = (tree: ComponentChildren): string[][] =>
  toChildArray(tree)
    .filter((node): node is VNode => isValidElement(node))
    .flatMap(({ type, props }) =>
      type === 'tr' ? [toChildArray(props.children).map(textOf)] : rowsOf(props.children),
    );

test.each([
  { checked: [], summed: [], finished_at: null, awaited: ['own seals', 'north seals'] },
  { checked: ['own'], summed: [], finished_at: null, awaited: ['north seals'] },
  { checked: ['own', 'north'], summed: [], finished_at: null, awaited: ['own sum', 'north sum'] },
  { checked: ['own', 'north'], summed: ['north'], finished_at: null, awaited: ['own sum'] },
  { checked: ['own'], summed: [], finished_at: '2026-01-01T00:01:00Z', awaited: [] },
])('only the steps of helpers that are due are awaited: $awaited', ({ checked, summed, finished_at, awaited }) => {
  const time = '2026-01-01T00:00:00Z';
  const round = {
    has: { helpers: ['own', 'north'] },
    closed_at: time,
    ended_at: time,
    checked_at: new Map(checked.map((name) => [name, time])),
    summed_at: new Map(summed.map((name) => [name, time])),
    tasks: new Map(),
    evaluated_at: null,
    model: null,
  } as unknown as RoundView;
  const view = { finished_at, real_users: new Map(), has: {} } as unknown as RunView;
  const steps = rowsOf(HelperSteps({ view, round })).flatMap(([name, ...cells]) =>
    ['seals', 'sum'].filter((_, index) => cells[index] === 'awaited').map((step) => `${name} ${step}`),
  );
  expect(steps).toEqual(awaited);
});

test.each([
  { bestBy: ['f1'], first: 'f1' },
  { bestBy: ['f1', 'f1'], first: 'f1' },
  { bestBy: ['f1', 'auc'], first: 'accuracy' },
  { bestBy: ['loss', 'loss'], first: 'accuracy' },
])('a chart of runs that are judged by $bestBy starts with $first', ({ bestBy, first }) => {
  const views = bestBy.map((best_by) => ({ best_by, kind: 'image-classification', has: {} }) as RunView);
  expect(resultOf(() => useCriterion(views, ['accuracy', 'f1', 'auc'])[0])).toBe(first);
});

test('a file button forgets its files, so that choosing them again is a change, and ignores an empty choice', () => {
  const onChoose = vi.fn();
  const { children } = FileButton({ label: 'Add', onChoose }).props;
  const field = toChildArray(children).find(isValidElement) as VNode<{ onChange: (event: object) => void }>;
  const files = [new File([], 'a.csv'), new File([], 'b.csv')];
  // As in a browser, emptying the value also empties the list of files.
  const currentTarget = {
    value: 'a.csv',
    get files() {
      return this.value === '' ? [] : files;
    },
  };
  field.props.onChange({ currentTarget });
  expect(currentTarget.value).toBe('');
  field.props.onChange({ currentTarget });
  expect(onChoose.mock.calls).toEqual([[files]]);
});

test('the mean over the classes includes those that a long table hides', () => {
  const classes = Array.from({ length: 2 * MAX_CLASSES }, (_, index) => `class ${index}`);
  // The first half of the classes is larger and always right. The second half is always taken for the first.
  const confusion = classes.map((_, row) =>
    classes.map((_, column) => (column !== row % MAX_CLASSES ? 0 : row === column ? 3 : 2)),
  );
  const value = { classes, updated: { confusion, auc: [] } };
  vi.spyOn(runObjects, 'useDetails').mockReturnValue({ value, isLoading: false, problem: '' } as never);
  const view = { kind: 'image-classification', best_by: 'accuracy', has: { named_classes: true } };
  const run = { playback: { view } } as unknown as OpenRun;
  const [mean, ...shown] = rowsOf(resultOf(() => ClassMeasures({ run, round: 1 })));
  expect(shown.map(([name]) => name!.trim())).toEqual(classes.slice(0, MAX_CLASSES));
  // Precision, recall, F1 and examples.
  expect(mean!.slice(1).map(parseFloat)).toEqual([30, 50, 37.5, 5 * MAX_CLASSES]);
});

test.each([
  { ownDone: 2, ownProblem: '', run: 'open', usesOwn: true },
  { ownDone: 0, ownProblem: '', run: 'open', usesOwn: false },
  { ownDone: 2, ownProblem: 'The storage is full.', run: 'open', usesOwn: false },
  { ownDone: 2, ownProblem: '', run: 'ended', usesOwn: false },
])('the page says that own examples are used only while they are: %o', ({ run, usesOwn, ...view }) => {
  const model = {
    tab: { participation: { view }, loadConsent: async () => () => null },
    own: { run },
    runList: [],
    runsForTabs: [
      { run: 'open', status: 'running' },
      { run: 'ended', status: 'completed' },
    ],
  };
  expect(textOf(resultOf(TrainPage, model)).includes('on your own examples')).toBe(usesOwn);
});
