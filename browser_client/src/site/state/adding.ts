/** Adds chosen files to the site: the download, the pass, the teacher's guesses, and the report on unused files. */
import { asSentence } from '../../dashboard/format';
import type { Guess } from '../../schemas/generated/tab';
import { ScreenLock } from '../../tab/screen_lock';
import { messageOf } from '../../training/engine';
import type { Encoder } from '../pass/encoder';
import type { ChosenFile } from '../pass/files';
import { type NewPhoto, passPhotos } from '../pass/pass';
import type { Progress } from '../pass/progress';
import type { Unreadable } from '../pass/unreadable';
import { askToPersist } from '../storage/open_site';
import type { Album } from './album';

const REPORT = 'report';
/** Whole rows with three or six columns. */
const SHOWN_GUESSES = 18;
const NO_PHOTOS = 'Your choice has no photos that this browser can read. Choose other ones, such as JPEG files.';

export type Activity =
  | { readonly phase: 'finding' | 'listing' }
  | { readonly phase: 'download'; readonly done: number; readonly total: number }
  | ({ readonly phase: 'pass' } & Progress);

/** What has come of the last choice. It outlasts a reload. */
export interface Report {
  /** The number of the chosen files, unless the pass has reached their end. */
  readonly unfinished: number | null;
  readonly unreadable: readonly Unreadable[];
  readonly notes: readonly string[];
}

const EMPTY_REPORT: Report = { unfinished: null, unreadable: [], notes: [] };

export class Adding {
  report = EMPTY_REPORT;
  /** Whether the owner has still to see the report. */
  isReportNew = false;
  /** The latest ones, the newest first. */
  guesses: readonly (Guess & { readonly id: string })[] = [];
  /** Why the last choice has not been added, or an empty text. */
  problem = '';
  #work: Activity | null = null;
  #download: Activity | null = null;
  #stop = new AbortController();
  #ended: Promise<unknown> = Promise.resolve();
  readonly #screen: ScreenLock;

  constructor(
    private readonly album: Album,
    private readonly onChange: () => void,
  ) {
    this.#screen = new ScreenLock(onChange);
  }

  get activity(): Activity | null {
    return this.#work && (this.#download ?? this.#work);
  }

  get mayStop(): boolean {
    return !this.#stop.signal.aborted && this.#work?.phase !== 'listing';
  }

  get screenProblem(): string {
    return this.#screen.problem;
  }

  async load(): Promise<void> {
    this.report = (await this.album.record.kept<Report>(REPORT)) ?? EMPTY_REPORT;
  }

  /** Pass the files, and list the photos. Return whether that has reached the end, and has found any photo. */
  add(files: Promise<ChosenFile[]>, encoder: Encoder): Promise<boolean> {
    this.#stop = new AbortController();
    // The encoder would otherwise go on downloading.
    this.#stop.signal.addEventListener('abort', () => this.#download && encoder.release());
    this.problem = '';
    this.guesses = [];
    this.isReportNew = false;
    this.#show({ phase: 'finding' });
    this.#screen.keepOn(true);
    void askToPersist();
    const isComplete = this.#add(files, encoder);
    this.#ended = isComplete;
    return isComplete;
  }

  /** Resolves once the pass has ended. The photos that are done stay. */
  async stop(): Promise<void> {
    this.#stop.abort();
    this.onChange();
    await this.#ended;
  }

  async close(): Promise<void> {
    await this.stop();
    this.#screen.end();
  }

  dismissReport(): void {
    this.isReportNew = false;
    this.onChange();
  }

  showDownload(done: number, total: number): void {
    if (this.#work === null) return;
    this.#download = done < total ? { phase: 'download', done, total } : null;
    this.onChange();
  }

  async #add(files: Promise<ChosenFile[]>, encoder: Encoder): Promise<boolean> {
    try {
      await this.#pass(await files, encoder);
    } catch (error) {
      if (!this.#stop.signal.aborted) this.#fail(error);
    }
    this.#download = null;
    this.#show({ phase: 'listing' });
    await this.album.list().catch((error: unknown) => this.#fail(error));
    this.#screen.keepOn(false);
    this.#show(null);
    return this.problem === '' && !this.#stop.signal.aborted;
  }

  async #pass(files: readonly ChosenFile[], encoder: Encoder): Promise<void> {
    await this.#keep({ ...EMPTY_REPORT, unfinished: files.length });
    const { added, known, unreadable, notes, wasStopped } = await passPhotos(files, encoder, this.album.record, {
      signal: this.#stop.signal,
      onProgress: (progress) => this.#show({ phase: 'pass', ...progress }),
      // The listing adds these photos too, and reports a failure.
      onPassed: (photos) => void this.#guess(photos).catch(() => undefined),
    });
    await this.#keep({ unfinished: wasStopped ? files.length : null, unreadable, notes });
    this.isReportNew = true;
    if (added + known === 0 && !wasStopped) this.problem = NO_PHOTOS;
  }

  async #guess(photos: readonly NewPhoto[]): Promise<void> {
    const guesses = await this.album.guess(photos);
    const newest = guesses.map((guess, index) => ({ ...guess, id: photos[index]!.id })).reverse();
    this.guesses = [...newest, ...this.guesses].slice(0, SHOWN_GUESSES);
    this.onChange();
  }

  async #keep(report: Report): Promise<void> {
    this.report = report;
    await this.album.record.keep(REPORT, report);
  }

  #fail(error: unknown): void {
    this.problem ||= asSentence(messageOf(error));
  }

  #show(work: Activity | null): void {
    this.#work = work;
    this.onChange();
  }
}
