// @vitest-environment happy-dom
/** Which engines a reloaded page blames for a crash. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type * as Crashes from '../../src/training/crashes';
import { pass, useWebsite } from '../package/website';

useWebsite();

let pages = 0;
let page: typeof Crashes;
const [first, second] = [{}, {}];

/** Return the module as a new page has it. */
const newPage = (): Promise<typeof Crashes> => import(/* @vite-ignore */ `../../src/training/crashes.ts?${pages++}`);

beforeEach(async () => {
  page = await newPage();
});
afterEach(() => {
  for (const worker of [first, second]) page.noteEngine(worker, null);
  sessionStorage.clear();
});

const notes = (): unknown[] => Object.keys(sessionStorage).map((key) => sessionStorage.getItem(key));

async function blamedBy(later: typeof Crashes): Promise<readonly string[]> {
  const crashed = later.crashedEngines();
  await pass(500);
  return crashed;
}

test('a page has a note exactly while it is visible and an engine is at work', () => {
  const setHidden = (isHidden: boolean): void => {
    vi.spyOn(document, 'hidden', 'get').mockReturnValue(isHidden);
    document.dispatchEvent(new Event('visibilitychange'));
  };
  const steps: [() => unknown, string[]][] = [
    [() => page.noteEngine(first, 'gpu'), ['gpu']],
    [() => page.noteEngine(second, 'cpu'), ['gpu cpu']],
    [() => page.noteEngine(first, null), ['cpu']],
    [() => setHidden(true), []],
    [() => setHidden(false), ['cpu']],
    [() => dispatchEvent(new Event('pagehide')), []],
    [() => page.noteEngine(second, 'gpu'), []],
    [() => dispatchEvent(new Event('pageshow')), ['gpu']],
    [() => page.noteEngine(second, null), []],
  ];
  for (const [step, expected] of steps) {
    step();
    expect(notes()).toEqual(expected);
  }
});

test('only notes whose writers do not answer are crashes, and only they and no other items are forgotten', async () => {
  const earlier = { 'fedbus.engines.a': 'gpu half', 'fedbus.engines.b': 'gpu', 'fedbus.token': 'secret' };
  for (const [key, value] of Object.entries(earlier)) sessionStorage.setItem(key, value);
  page.noteEngine(first, 'cpu');
  const frame = await newPage();
  expect(await blamedBy(frame)).toEqual(['gpu', 'half']);
  // The frame shares the storage of the living page, which writes its note again.
  expect(notes()).toContain('cpu');
  frame.forgetCrashes();
  expect(notes()).toEqual(['secret']);
});
