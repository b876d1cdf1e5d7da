/**
 * Wraps a trainer, and finds the best number of threads for it. onnxruntime-web sets its threads once for each worker,
 * so each number is measured with its own trainer, and the best trainer stays.
 *
 * The tuning starts when the first trainer answers the page's command `measure`. The page receives a single `measured`
 * event, after the choice.
 */
import { formatSpeed, threadCount } from './speed';
import type { Trainer, TrainerCommand, TrainerEvent, TrainerSettings } from './trainer';

/** Milliseconds to measure all thread counts after the first, so that the tab can join within a second. */
const TUNING_MS = 700;
/**
 * Fewer threads are preferred if they reach this share of the best speed, so that the person's device stays responsive.
 */
const GOOD_ENOUGH = 0.9;

type Ready = Extract<TrainerEvent, { type: 'ready' }>;
type Measured = Extract<TrainerEvent, { type: 'measured' }>;

/** A number of threads and its speed in GFLOP/s. */
export interface MeasuredThreads {
  readonly threads: number;
  readonly speed: number;
}

/** Return the smallest number of threads that is nearly as fast as the fastest. `tried` must not be empty. */
export function fewestFastThreads<T extends MeasuredThreads>(tried: readonly T[]): T {
  const enough = GOOD_ENOUGH * Math.max(...tried.map(({ speed }) => speed));
  return tried
    .filter(({ speed }) => speed >= enough)
    .reduce((fewest, next) => (next.threads < fewest.threads ? next : fewest));
}

interface Candidate extends MeasuredThreads {
  readonly trainer: Trainer;
  /**
   * The trainer's `ready` event, which names its engine. Null for the first trainer, whose event the page already has.
   */
  readonly ready: Ready | null;
}

export class TunedTrainer implements Trainer {
  onEvent: (event: TrainerEvent) => void = () => undefined;
  onCrash: (reason: string) => void = () => undefined;
  #trainer: Trainer;
  #settings: TrainerSettings | null = null;
  #hasEnded = false;
  /**
   * The latest command of each type that a replacing trainer must get too: the person's privacy demands (`policy`),
   * their examples (`own`), and their request for predictions (`guess`).
   */
  readonly #lasting = new Map<string, TrainerCommand>();

  /**
   * `numbers` are the thread counts to choose from. The page's command `settings` must contain the first, which is used
   * if there is no time to measure others.
   */
  constructor(
    private readonly make: () => Trainer,
    private readonly numbers: readonly number[],
    private readonly later: (work: () => void, ms: number) => void = (work, ms) => void setTimeout(work, ms),
  ) {
    this.#trainer = this.#forwardEvents(make());
  }

  post(command: TrainerCommand): void {
    if (command.type === 'settings') this.#settings = command.settings;
    if (['policy', 'own', 'guess'].includes(command.type)) this.#lasting.set(command.type, command);
    this.#trainer.post(command);
  }

  end(): void {
    this.#hasEnded = true;
    this.#trainer.end();
  }

  /** Pass a trainer's events on to the page, except `measured`, which starts the tuning. Return the trainer. */
  #forwardEvents(trainer: Trainer): Trainer {
    trainer.onEvent = (event) => {
      if (event.type === 'measured') void this.#tune(event);
      else this.onEvent(event);
    };
    trainer.onCrash = (reason) => this.onCrash(reason);
    return trainer;
  }

  /**
   * Measure the other thread counts if they could be faster, and continue with the best trainer. Threads do not matter
   * if the engine uses a GPU.
   */
  async #tune(first: Measured): Promise<void> {
    const threads = this.numbers[0]!;
    if (first.speed === null || !first.threaded || this.#settings === null) return this.onEvent(first);
    const tried: Candidate[] = [{ threads, speed: first.speed, trainer: this.#trainer, ready: null }];
    // All measurements share this one deadline. When it passes, the choice is among those that have finished.
    const timeout = new Promise<null>((resolve) => this.later(() => resolve(null), TUNING_MS));
    for (const number of this.numbers.slice(1)) {
      const candidate = await this.#measure({ ...this.#settings, threads: number }, timeout);
      if (candidate === null) break;
      tried.push(candidate);
    }
    const best = fewestFastThreads(tried);
    for (const { trainer } of tried) {
      if (trainer !== best.trainer || this.#hasEnded) trainer.end();
    }
    if (this.#hasEnded) return;
    if (best.trainer !== this.#trainer) this.#lasting.forEach((command) => best.trainer.post(command));
    this.#trainer = this.#forwardEvents(best.trainer);
    if (best.ready !== null) this.onEvent(best.ready);
    this.onEvent({ ...first, speed: best.speed, reason: tried.map(describe).join(', ') });
  }

  /** Measure one thread count with a new trainer. Return null if the time is over or the measurement fails. */
  async #measure(settings: TrainerSettings, timeout: Promise<null>): Promise<Candidate | null> {
    const trainer = this.make();
    let ready: Ready | null = null;
    const measured = new Promise<number | null>((resolve) => {
      trainer.onEvent = (event) => {
        if (event.type === 'ready') ready = event;
        else if (event.type === 'measured') resolve(event.speed);
      };
      trainer.onCrash = () => resolve(null);
    });
    trainer.post({ type: 'settings', settings });
    trainer.post({ type: 'measure' });
    const speed = await Promise.race([measured, timeout]);
    if (speed !== null) return { threads: settings.threads, speed, trainer, ready };
    trainer.end();
    return null;
  }
}

function describe({ threads, speed }: MeasuredThreads): string {
  return `${threadCount(threads)}: ${formatSpeed(speed)}`;
}
