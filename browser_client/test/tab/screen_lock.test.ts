import { describe, expect, test } from 'vitest';
import { type ScreenHost, ScreenLock } from '../../src/tab/screen_lock';

/** A browser that releases its locks when the page is hidden. */
class Browser extends EventTarget {
  visibilityState: DocumentVisibilityState = 'visible';
  refuses = false;
  isTapped = false;
  readonly locks = new Set<object>();

  readonly host: ScreenHost = {
    isSecure: true,
    wasJustTapped: () => this.isTapped,
    page: this as unknown as Document,
    wakeLock: {
      request: async () => {
        if (this.refuses) throw new DOMException('battery', 'NotAllowedError');
        const lock = { released: false, release: async () => void this.locks.delete(lock) };
        this.locks.add(lock);
        return lock as unknown as WakeLockSentinel;
      },
    },
  };

  tap(): void {
    this.isTapped = true;
    this.dispatchEvent(new Event('touchend'));
    this.isTapped = false;
  }

  show(visible: boolean): void {
    this.visibilityState = visible ? 'visible' : 'hidden';
    if (!visible) this.locks.clear();
    this.dispatchEvent(new Event('visibilitychange'));
  }
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe('the screen lock', () => {
  test('keeps the screen on while the tab trains, even after the page was hidden', async () => {
    const browser = new Browser();
    const screen = new ScreenLock(() => undefined, browser.host);
    const steps: [() => void, number][] = [
      [() => browser.show(true), 0],
      [() => screen.keepOn(true), 1],
      [() => screen.keepOn(true), 1],
      [() => browser.show(false), 0],
      [() => browser.show(true), 1],
      [() => screen.keepOn(false), 0],
      [() => browser.show(true), 0],
    ];
    for (const [step, locks] of steps) {
      step();
      await settled();
      expect(browser.locks.size).toBe(locks);
    }
    expect(screen.problem).toBe('');
  });

  test('is released if training stops during the request', async () => {
    const browser = new Browser();
    const screen = new ScreenLock(() => undefined, browser.host);
    for (const wanted of [true, false, true, false]) screen.keepOn(wanted);
    await settled();
    expect(browser.locks.size).toBe(0);
  });

  test('shows a problem if the browser has no wake lock or the device rejects it', async () => {
    const { host } = new Browser();
    const without = (isSecure: boolean): string =>
      new ScreenLock(() => undefined, { ...host, isSecure, wakeLock: undefined }).problem;
    expect(without(false)).toContain('over HTTPS only');
    expect(without(true)).toMatch(/^This browser does not/);

    const browser = new Browser();
    let changes = 0;
    const screen = new ScreenLock(() => (changes += 1), browser.host);
    browser.refuses = true;
    screen.keepOn(true);
    await settled();
    expect([screen.problem.startsWith('Tap the page'), changes]).toEqual([true, 1]);
    browser.tap();
    await settled();
    expect([screen.problem.startsWith('The device does not'), changes]).toEqual([true, 2]);
    browser.refuses = false;
    browser.show(true);
    await settled();
    expect([screen.problem, browser.locks.size]).toEqual(['', 1]);
  });

  test('is requested at a tap only if it is wanted and missing', async () => {
    const browser = new Browser();
    let requests = 0;
    const screen = new ScreenLock(() => (requests += 1), browser.host);
    browser.tap();
    browser.refuses = true;
    screen.keepOn(true);
    browser.refuses = false;
    for (let taps = 0; taps < 2; taps++) {
      await settled();
      browser.tap();
    }
    await settled();
    expect([screen.problem, browser.locks.size, requests]).toEqual(['', 1, 2]);
  });
});
