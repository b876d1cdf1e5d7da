/** Keeps the screen on while the tab trains: a phone that locks its screen suspends the page. */

/**
 * The browser features that are used, so that tests can replace them. `wakeLock` is missing over plain HTTP and in
 * older browsers.
 */
export interface ScreenHost {
  readonly wakeLock: Pick<WakeLock, 'request'> | undefined;
  readonly isSecure: boolean;
  readonly page: Pick<Document, 'visibilityState' | 'addEventListener'>;
  /** Return whether the person has just tapped or clicked. */
  readonly wasJustTapped: () => boolean;
}

const thisBrowser = (): ScreenHost => ({
  wakeLock: (navigator as Partial<Navigator>).wakeLock,
  isSecure: isSecureContext,
  page: document,
  wasJustTapped: () => (navigator as Partial<Navigator>).userActivation?.isActive === true,
});

/** iOS fires `click` only for controls. */
const TAPS = ['click', 'touchend'];
/** WebKit refuses a page's first lock without a tap, as after a reload. Its error does not tell this cause. */
const NEEDS_TAP = 'Tap the page, so that it may keep the screen on.';
const REFUSED = 'The device does not let the page keep the screen on now.';

export class ScreenLock {
  /** Why the page cannot keep the screen on, as a sentence for the person. Empty if it can. */
  problem: string;
  #isWanted = false;
  readonly #ended = new AbortController();
  #lock: WakeLockSentinel | null = null;

  constructor(
    /** Called after each request for the lock, because `problem` may have changed. */
    private readonly onChange: () => void,
    private readonly host = thisBrowser(),
  ) {
    const { wakeLock, isSecure, page } = host;
    if (wakeLock !== undefined) this.problem = '';
    else if (isSecure) this.problem = 'This browser does not let a page keep the screen on.';
    else this.problem = 'This browser lets a page keep the screen on over HTTPS only.';
    const listening = { capture: true, passive: true, signal: this.#ended.signal };
    // The browser releases the lock when the page is hidden, and does not restore it.
    page.addEventListener('visibilitychange', () => void this.#update(), listening);
    const onTap = (): void => {
      const isHeld = this.#lock?.released === false;
      if (!isHeld) void this.#update();
    };
    for (const type of TAPS) page.addEventListener(type, onTap, listening);
  }

  /** Release the lock, and stop watching the page. */
  end(): void {
    this.#ended.abort();
    this.keepOn(false);
  }

  /** Acquire or release the lock. Repeated calls with the same value do nothing. */
  keepOn(wanted: boolean): void {
    if (wanted === this.#isWanted) return;
    this.#isWanted = wanted;
    void this.#update();
  }

  /**
   * Acquire or release the lock, as wanted. Browsers refuse it to a hidden page, which tries again once it is visible.
   */
  async #update(): Promise<void> {
    const { wakeLock, page } = this.host;
    if (wakeLock === undefined) return;
    if (!this.#isWanted) return this.#replaceLock(null);
    if (page.visibilityState !== 'visible') return;
    const wasTapped = this.host.wasJustTapped();
    try {
      const lock = await wakeLock.request('screen');
      // Training may have stopped while the request was pending.
      if (this.#isWanted) await this.#replaceLock(lock);
      else await lock.release();
      this.problem = '';
    } catch {
      this.problem = wasTapped ? REFUSED : NEEDS_TAP;
    }
    this.onChange();
  }

  async #replaceLock(lock: WakeLockSentinel | null): Promise<void> {
    const previous = this.#lock;
    this.#lock = lock;
    await previous?.release();
  }
}
