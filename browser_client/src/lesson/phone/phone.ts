/**
 * A phone with a seat in a lesson: its photos, what the model says to them, and what it tells the lesson.
 *
 * In a lesson, the phones of a school class train one model on photos of a few *things*, which are its classes. The
 * teacher can let some pupils cheat: a *quiet* saboteur trains on wrong labels, and a *loud* one also scales its update.
 */
import type { GatewayError } from '../../gateway/answers';
import { sleep } from '../../objects/requests';
import { MAX_PHOTOS, type OwnScore, type PhoneReport, type PhoneView } from '../../schemas/generated/lesson';
import { messageOf } from '../../training/engine';
import type { Guess } from '../../training/own_examples';
import { shrunk } from '../photos';
import type { Learner } from './learner';
import type { Reporter } from './reporter';
import { forget, keepPhotos, keptPhotos, keptSeat, type KeptSeat, type Photo, photoOf } from './storage';

const RETRY_MS = 3_000;
/** Only the file with the model's weights is larger. */
const SMALL_BYTES = 2 ** 20;
const NO_PHOTO = 'That file is not a photo that this phone can read. Take a new one with the camera.';

export type PhoneLearner = Pick<
  Learner,
  'view' | 'start' | 'pause' | 'reconnect' | 'disconnect' | 'trainOn' | 'shardOf' | 'guess'
>;

/** Photos as the model of `view` takes them. Without photos, the shard has a blank one, which loads the model. */
interface Converted {
  readonly view: PhoneView;
  readonly photos: readonly Photo[];
  readonly shard: Uint8Array<ArrayBuffer>;
}

/** What the model of `view` says to the photos. */
interface Checked {
  readonly view: PhoneView;
  readonly photos: readonly Photo[];
  readonly right: readonly boolean[];
}

/** A photo that the model never trains on, and what the model of `view` says to it. */
interface Tried {
  readonly jpeg: Blob;
  readonly view?: PhoneView;
  readonly guesses?: readonly Guess[];
}

export class Phone {
  view: PhoneView | null = null;
  photos: readonly Photo[];
  checked: Checked | null = null;
  tried: Tried | null = null;
  /** Why a file was left out, and the thing that it was for. Null stands for a photo to try. */
  notice: { readonly thing: string | null; readonly text: string } | null = null;
  /** The number of deleted photos, once the lesson is over. */
  deleted: number | null = null;
  isOffline = false;
  /** The share of the model's weights that has arrived. */
  loaded = 0;
  #failure = '';
  #refusal = '';
  #learner: PhoneLearner | null = null;
  #converted: Converted | null = null;
  /** What a saboteur has chosen. The teacher's choice limits it. */
  #wish: PhoneView['may_cheat'] = 'quiet';
  #isHidden = false;
  #isWorking = false;

  constructor(
    private readonly seat: KeptSeat,
    private readonly reporter: Pick<Reporter, 'send' | 'doubt' | 'stop'>,
    private readonly makeLearner: (onChange: () => void) => PhoneLearner,
    private readonly onChange: () => void,
  ) {
    this.photos = keptPhotos(seat);
  }

  /** The number of photos of each thing. */
  get counts(): readonly number[] {
    return this.view?.things.map((name) => this.photos.filter(({ thing }) => thing === name).length) ?? [];
  }

  /** Whether the pupil has scanned the code again, and left the photos in the first tab. */
  get hasOtherTab(): boolean {
    return this.photos.length === 0 && keptSeat()?.hasPhotos === true && this.deleted === null;
  }

  get cheats(): PhoneView['may_cheat'] {
    const allowed = this.view?.may_cheat ?? 'none';
    if (this.view?.is_forced) return allowed;
    return allowed === 'loud' || this.#wish === 'none' ? this.#wish : allowed;
  }

  /** Whether the page reaches the laptop, but its WebSocket does not. */
  get isBlocked(): boolean {
    return this.#learner?.view.problem.startsWith('proxy: ') === true && this.deleted === null;
  }

  get score(): OwnScore | null {
    const { checked } = this;
    if (checked === null || checked.photos.length === 0) return null;
    return { round: checked.view.round, right: checked.right.filter(Boolean).length, of: checked.photos.length };
  }

  /** Why the phone cannot train, or an empty string. */
  get problem(): string {
    if (this.isOffline) return this.#refusal;
    return this.isStuck ? this.#learner!.view.problem : this.#failure;
  }

  /** Whether only a reload helps, for example because another tab has taken over the seat. */
  get isStuck(): boolean {
    return this.#learner?.view.stuck === true && this.deleted === null;
  }

  get isLoaded(): boolean {
    const { checked, view } = this;
    const isCurrent = checked?.photos === this.photos && checked.view.artifacts.sha256 === view?.artifacts.sha256;
    return isCurrent && this.#learner?.view.connection === 'open';
  }

  onView(view: PhoneView): void {
    if (this.deleted !== null) return;
    const [before, cheats, wasOffline] = [this.view, this.cheats, this.isOffline];
    this.view = view;
    this.isOffline = false;
    if (view.is_over) return this.end();
    if (this.#learner === null) {
      this.#learner = this.makeLearner(() => this.#onLearner());
      if (!this.#isHidden) this.#learner.start();
    } else if (wasOffline) this.#wake();
    if (wasOffline || view.state === 'away') this.reporter.doubt();
    if (this.photos.some(({ thing, at }) => view.things[at] !== thing)) {
      const kept = this.photos.filter(({ at }) => at in view.things);
      this.#keep(kept.map((photo) => ({ ...photo, thing: view.things[photo.at]! })));
    }
    if (view.may_cheat === 'none') this.#wish = 'quiet';
    if (this.cheats !== cheats || before === null) this.#train();
    this.#changed();
  }

  onError({ code, message }: GatewayError): void {
    if (this.deleted !== null) return;
    if (code === 'token' || code === 'role') return this.end();
    // The page asks no more after this code, so only a reload helps.
    if (code === 'too_many_failures') this.#refusal = message;
    this.isOffline = true;
    this.#tell();
  }

  /** A hidden page takes no tasks, so that no round waits for it. */
  setHidden(isHidden: boolean): void {
    this.#isHidden = isHidden;
    if (isHidden) this.#learner?.pause();
    else this.#wake();
    this.#changed();
  }

  async add(thing: string, files: readonly Blob[]): Promise<void> {
    this.notice = null;
    const at = this.view!.things.indexOf(thing);
    for (const file of files) {
      const jpeg = await shrunk(file);
      const photo = jpeg && (await photoOf(thing, at, jpeg));
      if (this.deleted !== null) return;
      if (this.photos.filter((each) => each.thing === thing).length >= MAX_PHOTOS) {
        this.notice = { thing, text: `${MAX_PHOTOS} photos are enough. Remove one to add another.` };
        break;
      }
      if (photo === null) this.notice = { thing, text: NO_PHOTO };
      else this.#keep([...this.photos, photo]);
      this.onChange();
    }
    this.#changed();
  }

  remove(photo: Photo): void {
    this.notice = null;
    this.#keep(this.photos.filter((each) => each !== photo));
    this.#changed();
  }

  async tryPhoto(file: Blob): Promise<void> {
    const jpeg = await shrunk(file);
    this.notice = jpeg === null ? { thing: null, text: NO_PHOTO } : null;
    if (jpeg !== null) this.tried = { jpeg };
    this.#changed();
  }

  wish(cheating: PhoneView['may_cheat']): void {
    this.#wish = cheating;
    this.#train();
    this.#changed();
  }

  #onLearner(): void {
    const download = this.#learner?.view.download;
    if (download && download.size > SMALL_BYTES) this.loaded = Math.max(this.loaded, download.loaded / download.size);
    this.#tell();
  }

  #keep(photos: readonly Photo[]): void {
    this.photos = photos;
    keepPhotos(this.seat, photos);
  }

  #wake(): void {
    if (this.#isHidden || this.deleted !== null) return;
    this.#learner?.start();
    this.#learner?.reconnect();
  }

  /** Delete the photos and the seat. */
  end(): void {
    this.deleted = this.photos.length;
    this.photos = [];
    // The phone keeps the last model that it has used, since the laptop has no other one any more.
    this.checked &&= { view: this.checked.view, photos: this.photos, right: [] };
    this.#converted = this.tried = this.notice = null;
    this.isOffline = false;
    this.#failure = '';
    forget(this.seat);
    this.reporter.stop();
    this.#learner?.disconnect();
    this.#learner?.trainOn(null);
    this.onChange();
  }

  /** Give the learner the photos, with the labels and the loudness that the pupil has chosen. */
  #train(): void {
    if (this.#converted === null) return;
    const { view, photos, shard } = this.#converted;
    const shift = this.cheats === 'none' ? 0 : 1;
    const labels = photos.map(({ thing }) => (view.things.indexOf(thing) + shift) % view.things.length);
    const scale = this.cheats === 'loud' ? view.loudness : 1;
    this.#learner!.trainOn(photos.length === 0 ? null : { run: null, terms: null, shard, labels, scale });
  }

  #changed(): void {
    this.#tell();
    void this.#work();
  }

  #tell(): void {
    if (this.view !== null && this.deleted === null) this.reporter.send(this.#report());
    this.onChange();
  }

  #report(): PhoneReport {
    const { counts: photos, isLoaded: is_loaded, cheats, score } = this;
    return { photos, is_loaded, is_away: this.#isHidden, is_blocked: this.isBlocked, cheats, score };
  }

  /** Bring the results up to date, one at a time. Whatever changes meanwhile is done next. */
  async #work(): Promise<void> {
    if (this.#isWorking || this.#learner === null) return;
    this.#isWorking = true;
    for (let job = this.#nextJob(); job !== null; job = this.#nextJob()) {
      this.#failure = await job.then(() => '', messageOf);
      this.#tell();
      if (this.#failure !== '') await sleep(RETRY_MS);
    }
    this.#failure = '';
    this.#isWorking = false;
  }

  #nextJob(): Promise<void> | null {
    const { checked, tried, photos } = this;
    const [view, converted] = [this.view!, this.#converted];
    if (this.#isHidden) return null;
    // A photo to try comes first, because a pupil waits for it. It needs no network.
    if (checked && tried && tried.view !== checked.view) return this.#guess(tried, checked.view);
    if (this.deleted !== null) return null;
    const isSameModel = converted?.view.artifacts.sha256 === view.artifacts.sha256;
    if (converted?.photos !== photos || !isSameModel || `${converted.view.things}` !== `${view.things}`) {
      return this.#convert(view, photos);
    }
    const isChecked = checked?.view.round === view.round && checked.view.model.sha256 === view.model.sha256;
    return isChecked && checked.photos === photos ? null : this.#check(view, converted);
  }

  async #convert(view: PhoneView, photos: readonly Photo[]): Promise<void> {
    const jpegs = photos.length === 0 ? [new ImageData(1, 1)] : photos.map(({ jpeg }) => jpeg);
    const shard = await this.#learner!.shardOf(view.artifacts, jpegs);
    if (this.deleted !== null) return;
    this.#converted = { view, photos, shard };
    this.#train();
  }

  async #check(view: PhoneView, { photos, shard }: Converted): Promise<void> {
    const guesses = await this.#learner!.guess(view.model, photos.length === 0 ? shard : null);
    const right = photos.map(({ thing }, at) => view.things[guesses[at]![0]!.index] === thing);
    this.checked = this.deleted === null ? { view, photos, right } : { view, photos: [], right: [] };
  }

  async #guess(tried: Tried, view: PhoneView): Promise<void> {
    const [guesses] = await this.#learner!.guess(
      view.model,
      await this.#learner!.shardOf(view.artifacts, [tried.jpeg]),
    );
    if (this.tried === tried) this.tried = { jpeg: tried.jpeg, view, guesses: guesses! };
  }
}
