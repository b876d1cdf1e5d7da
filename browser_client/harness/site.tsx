/** Gives browser tests the storage and the labelling of a site. A script that tests can delay replaces Python. */
import { render } from 'preact';
import type { Advice, ListedPhoto, Review } from '../src/schemas/generated/review';
import type { OwnLabel } from '../src/schemas/generated/tab';
import { Labelling } from '../src/site/labelling/labelling';
import { followPastedLinks, login } from '../src/site/storage/login';
import { deleteAll, openSite } from '../src/site/storage/open_site';
import type { SiteRecord } from '../src/site/storage/record';

const TESTS = 3;
const idOf = (index: number): string => index.toString(16).padStart(16, '0');

/** The first photos are test photos. Each label reverses the order, and moves every guess to the next class. */
class ScriptedCore {
  photos = 0;
  classes: readonly string[] = [];
  /** Advice waits for this. */
  ready: Promise<void> = Promise.resolve();
  release = (): void => {};
  advised = 0;

  hold(): void {
    this.ready = new Promise((resolve) => (this.release = resolve));
  }

  async review(corrections: readonly OwnLabel[]): Promise<Review> {
    const byPhoto = new Map(corrections.map((correction) => [correction.photo, correction]));
    const listed = Array.from({ length: this.photos }, (_, index): ListedPhoto => {
      const id = idOf(index);
      const isTest = index < TESTS;
      const guess = isTest ? null : this.classes[index % this.classes.length]!;
      const { label = null, number = 0 } = byPhoto.get(id) ?? {};
      const facts = { id, file: `${index}.jpg`, is_from_folder: false, is_test: isTest, runners_up: [] };
      const guessed = { label: guess, guess, probability: isTest ? null : 0.6 };
      return { ...facts, ...guessed, correction: label, correction_number: number };
    });
    const facts = { run: 'parts', file: '', command: '', is_at_site: true, problem: '', classes: this.classes };
    return { ...facts, photos: listed.slice(TESTS), tests: listed.slice(0, TESTS), advice: this.#advice(corrections) };
  }

  async advise(corrections: readonly OwnLabel[]): Promise<Advice> {
    await this.ready;
    this.advised += 1;
    return this.#advice(corrections);
  }

  #advice({ length: labels }: readonly OwnLabel[]): Advice {
    const order = [...Array(this.photos - TESTS).keys()];
    const guesses = order.map((index) => (index + TESTS + labels) % this.classes.length);
    if (labels % 2 === 1) order.reverse();
    const listing = `${this.photos} ${this.classes}`;
    return { listing, order, guesses, unconfirmed: [], last_labels: labels, changed: labels };
  }
}

async function colouredJpeg(hue: number): Promise<Uint8Array> {
  const canvas = new OffscreenCanvas(64, 48);
  const context = canvas.getContext('2d')!;
  context.fillStyle = `hsl(${hue} 50% 60%)`;
  context.fillRect(0, 0, canvas.width, canvas.height);
  return new Uint8Array(await (await canvas.convertToBlob({ type: 'image/jpeg' })).arrayBuffer());
}

class Tab {
  readonly core = new ScriptedCore();
  readonly login = login;
  /** The counts that the labelling has reported. */
  readonly counts: number[] = [];
  site = '';
  record!: SiteRecord;

  async open(site: string, takeOver = false): Promise<'opened' | 'cleared' | 'busy'> {
    const opened = await openSite(site, { takeOver });
    if (opened === null) return 'busy';
    this.site = site;
    this.record = opened.record;
    return opened.wasCleared ? 'cleared' : 'opened';
  }

  deleteAll = (): Promise<void> => deleteAll(this.site, this.record);

  /** Store this many photos, and show them. */
  async list(photos: number, classes: readonly string[]): Promise<void> {
    const jpegs = await Promise.all([0, 50, 100, 150, 200, 250, 300].map(colouredJpeg));
    const passed = Array.from({ length: photos }, (_, index) => ({
      file: { name: `${index}.jpg`, stamp: '', content: idOf(index) },
      photo: idOf(index),
      thumbnail: jpegs[index % jpegs.length],
    }));
    await this.record.add('encoder', passed);
    Object.assign(this.core, { photos, classes });
    this.show(true);
  }

  show(isActive: boolean): void {
    const { site, core, record } = this;
    const listing = `${core.photos} ${core.classes}`;
    const onLabels = (count: number): void => void this.counts.push(count);
    render(<Labelling {...{ site, core, record, listing, isActive, onLabels }} />, document.getElementById('app')!);
  }

  addInWorker(): Promise<string> {
    const worker = new Worker(new URL('./site_worker.ts', import.meta.url), { type: 'module' });
    worker.postMessage(this.record.handle);
    return new Promise((resolve) => (worker.onmessage = ({ data }) => resolve(data)));
  }
}

followPastedLinks();
Object.assign(window, { tab: new Tab() });
