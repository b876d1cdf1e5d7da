/**
 * The state of a pupil's phone in a lesson. screens.tsx draws it.
 *
 * start.tsx polls the teacher's laptop for a `PhoneView`, which describes the lesson, and passes it to `onView`. After
 * each change, the phone repeats those of these steps whose results are outdated:
 * 1. `#convert` encodes the photos, and gives them to the training client, which takes part in rounds by itself.
 * 2. `#check` classifies them with the newest model.
 * After each step, the phone reports its counts to the laptop.
 */
import type { GatewayError } from '../../gateway/responses';
import { sleep } from '../../objects/requests';
import { MAX_PHOTOS, type OwnScore, type PhoneReport, type PhoneView } from '../../schemas/generated/lesson';
import { messageOf } from '../../training/engine';
import type { Guess } from '../../training/logits';
import { shrunk } from '../photos';
import type { LessonClient } from './lesson_client';
import type { Reporter } from './reporter';
import { forget, keepPhotos, keptPhotos, keptSeat, type KeptSeat, type Photo, photoOf } from './storage';

const RETRY_MS = 3_000;
/** A larger download is the file with the model's weights, which is the one that the progress bar follows. */
const SMALL_BYTES = 2 ** 20;
const NO_PHOTO = 'That file is not a photo that this phone can read. Take a new one with the camera.';

/** The part of the training client that a phone uses. */
export type PhoneClient = Pick<
  LessonClient,
  'view' | 'start' | 'pause' | 'reconnect' | 'disconnect' | 'trainOn' | 'shardOf' | 'guess'
>;

/**
 * Photos as a shard. Without photos, the shard has a blank image, so that predicting it already downloads the model.
 */
interface Converted {
  readonly view: PhoneView;
  readonly photos: readonly Photo[];
  readonly shard: Uint8Array<ArrayBuffer>;
}

/** For each photo, whether the model of `view` classifies it correctly. */
interface Checked {
  readonly view: PhoneView;
  readonly photos: readonly Photo[];
  readonly right: readonly boolean[];
}

/** A photo that the model never trains on. `view` and `guesses` are set once a model has classified it. */
interface Tried {
  readonly jpeg: Blob;
  readonly view?: PhoneView;
  readonly guesses?: readonly Guess[];
}

export class Phone {
  view: PhoneView | null = null;
  /** Each change replaces this array, so a result is outdated if its `photos` are not the very same object. */
  photos: readonly Photo[];
  checked: Checked | null = null;
  tried: Tried | null = null;
  /** Why a file was left out, and the thing that it was for. `thing` is null if the file came from `tryPhoto`. */
  notice: { readonly thing: string | null; readonly text: string } | null = null;
  /** Null while the lesson goes on. Afterwards, the number of photos that were deleted at its end. */
  deleted: number | null = null;
  isOffline = false;
  /** The share of the model's weights that has arrived. */
  loaded = 0;
  /** Why the last conversion or prediction failed. */
  #failure = '';
  /** Why the laptop no longer answers this phone. */
  #refusal = '';
  /** Null until the first view. Its own `view` is the state of its connection and downloads, and no `PhoneView`. */
  #client: PhoneClient | null = null;
  #converted: Converted | null = null;
  /** What a saboteur has chosen. The teacher's choice limits it. */
  #wish: PhoneView['may_cheat'] = 'quiet';
  #isHidden = false;
  #isWorking = false;

  constructor(
    private readonly seat: KeptSeat,
    private readonly reporter: Pick<Reporter, 'send' | 'doubt' | 'stop'>,
    private readonly makeClient: (onChange: () => void) => PhoneClient,
    private readonly onChange: () => void,
  ) {
    this.photos = keptPhotos(seat);
  }

  get #isOver(): boolean {
    return this.deleted !== null;
  }

  /** The number of photos of each thing. */
  get counts(): readonly number[] {
    return this.view?.things.map((thing) => this.#countOf(thing)) ?? [];
  }

  /** Whether the pupil has scanned the QR code again, which opened this tab, while the photos are in the first one. */
  get hasOtherTab(): boolean {
    return this.photos.length === 0 && keptSeat()?.hasPhotos === true && !this.#isOver;
  }

  /** How the phone cheats now: as the pupil wishes, within what the teacher allows or forces. */
  get cheats(): PhoneView['may_cheat'] {
    const allowed = this.view?.may_cheat ?? 'none';
    if (this.view?.is_forced) return allowed;
    // The levels are none < quiet < loud, and the lower of wish and permission applies.
    const isWishAllowed = allowed === 'loud' || this.#wish === 'none';
    return isWishAllowed ? this.#wish : allowed;
  }

  /** Whether the page reaches the laptop, but its WebSocket does not. */
  get isBlocked(): boolean {
    return this.#client?.view.fault?.code === 'proxy' && !this.#isOver;
  }

  get score(): OwnScore | null {
    const { checked } = this;
    if (checked === null || checked.photos.length === 0) return null;
    return { round: checked.view.round, right: checked.right.filter(Boolean).length, of: checked.photos.length };
  }

  /** Why the phone cannot train, or an empty string. */
  get problem(): string {
    if (this.isOffline) return this.#refusal;
    return this.isStuck ? this.#client!.view.problem : this.#failure;
  }

  /** Whether only a reload helps, for example because another tab has taken over the seat. */
  get isStuck(): boolean {
    return this.#client?.view.stuck === true && !this.#isOver;
  }

  /** Whether the phone is connected, and has run the lesson's model on its present photos. */
  get isLoaded(): boolean {
    const { checked, view } = this;
    // `artifacts` identifies the model's architecture. Its weights (`view.model`) need not be the newest ones here.
    const isCurrent = checked?.photos === this.photos && checked.view.artifacts.sha256 === view?.artifacts.sha256;
    return isCurrent && this.#client?.view.connection === 'open';
  }

  /** Take over a new view of the lesson. */
  onView(view: PhoneView): void {
    if (this.#isOver) return;
    const isFirstView = this.view === null;
    const cheatedBefore = this.cheats;
    const wasOffline = this.isOffline;
    this.view = view;
    this.isOffline = false;
    if (view.is_over) return this.end();
    if (this.#client === null) {
      this.#client = this.makeClient(() => this.#onClientChange());
      if (!this.#isHidden) this.#client.start();
    } else if (wasOffline) this.#wake();
    // After an outage, or if the laptop regards this phone as away, it may lack this tab's last report.
    if (wasOffline || view.state === 'away') this.reporter.doubt();
    this.#followThings(view.things);
    // Reset the wish, so that a pupil who becomes a saboteur later starts as a quiet one.
    if (view.may_cheat === 'none') this.#wish = 'quiet';
    if (this.cheats !== cheatedBefore || isFirstView) this.#train();
    this.#changed();
  }

  /** Handle a failed request for the view. A refused token means that the lesson is over. */
  onError({ code, message }: GatewayError): void {
    if (this.#isOver) return;
    if (code === 'token' || code === 'role') return this.end();
    // The page stops polling after this error, so the pupil has to see it and reload.
    if (code === 'too_many_failures') this.#refusal = message;
    this.isOffline = true;
    this.#publish();
  }

  /** A hidden page takes no tasks, so that no round waits for it. */
  setHidden(isHidden: boolean): void {
    this.#isHidden = isHidden;
    if (isHidden) this.#client?.pause();
    else this.#wake();
    this.#changed();
  }

  /** Shrink the files and add them as photos of a thing. If one is left out, `notice` says why. */
  async add(thing: string, files: readonly Blob[]): Promise<void> {
    this.notice = null;
    const thingIndex = this.view!.things.indexOf(thing);
    for (const file of files) {
      const jpeg = await shrunk(file);
      const photo = jpeg && (await photoOf(thing, thingIndex, jpeg));
      if (this.#isOver) return;
      if (this.#countOf(thing) >= MAX_PHOTOS) {
        this.notice = { thing, text: `${MAX_PHOTOS} photos are enough. Remove one to add another.` };
        break;
      }
      if (photo === null) this.notice = { thing, text: NO_PHOTO };
      else this.#keep([...this.photos, photo]);
      this.onChange();
    }
    this.#changed();
  }

  remove({ jpeg }: Photo): void {
    if (this.#isOver) return;
    this.notice = null;
    // A corrected name of its thing replaces the photo's object, but not its file.
    this.#keep(this.photos.filter((other) => other.jpeg !== jpeg));
    this.#changed();
  }

  /** Have the model classify a new photo, without training on it. The result appears in `tried`. */
  async tryPhoto(file: Blob): Promise<void> {
    const jpeg = await shrunk(file);
    this.notice = jpeg === null ? { thing: null, text: NO_PHOTO } : null;
    if (jpeg !== null) this.tried = { jpeg };
    this.#changed();
  }

  /** Record how the pupil wants to cheat. */
  wish(cheating: PhoneView['may_cheat']): void {
    this.#wish = cheating;
    this.#train();
    this.#changed();
  }

  #countOf(thing: string): number {
    return this.photos.filter((photo) => photo.thing === thing).length;
  }

  /**
   * Follow the teacher's edits of the things. A photo keeps its index `at` in that list, or is dropped if that is gone.
   */
  #followThings(things: readonly string[]): void {
    if (this.photos.every((photo) => things[photo.at] === photo.thing)) return;
    const kept = this.photos.filter((photo) => photo.at in things);
    this.#keep(kept.map((photo) => ({ ...photo, thing: things[photo.at]! })));
  }

  #onClientChange(): void {
    const download = this.#client?.view.download;
    if (download && download.size > SMALL_BYTES) this.loaded = Math.max(this.loaded, download.loaded / download.size);
    this.#publish();
  }

  #keep(photos: readonly Photo[]): void {
    this.photos = photos;
    keepPhotos(this.seat, photos);
  }

  /** Resume the training with a new connection, after the page was hidden or offline. */
  #wake(): void {
    if (this.#isHidden || this.#isOver) return;
    this.#client?.start();
    this.#client?.reconnect();
  }

  /** Delete the photos and the seat. */
  end(): void {
    this.deleted = this.photos.length;
    this.photos = [];
    // Remember the last model that the phone has loaded. The pupil can still try photos on it without the laptop.
    this.checked &&= { view: this.checked.view, photos: this.photos, right: [] };
    this.#converted = null;
    this.tried = null;
    this.notice = null;
    this.isOffline = false;
    this.#failure = '';
    forget(this.seat);
    this.reporter.stop();
    this.#client?.disconnect();
    this.#client?.trainOn(null);
    this.onChange();
  }

  /** Give the client the photos, with the labels and the loudness that the pupil has chosen. */
  #train(): void {
    if (this.#converted === null) return;
    const { view, photos, shard } = this.#converted;
    // A saboteur labels each photo as the next thing in the list.
    const shift = this.cheats === 'none' ? 0 : 1;
    const labels = photos.map(({ thing }) => (view.things.indexOf(thing) + shift) % view.things.length);
    const scale = this.cheats === 'loud' ? view.loudness : 1;
    // `run: null` offers the photos to any run of the lesson. `terms: null` agrees to send updates without masks.
    this.#client!.trainOn(photos.length === 0 ? null : { run: null, terms: null, shard, labels, scale });
  }

  /** Publish the new state, and start any conversion or prediction that it calls for. */
  #changed(): void {
    this.#publish();
    void this.#work();
  }

  /** Send the phone's report to the laptop, and have the page drawn. */
  #publish(): void {
    if (this.view !== null && !this.#isOver) this.reporter.send(this.#report());
    this.onChange();
  }

  #report(): PhoneReport {
    const { counts: photos, isLoaded: is_loaded, cheats, score } = this;
    return { photos, is_loaded, is_away: this.#isHidden, is_blocked: this.isBlocked, cheats, score };
  }

  /** Bring the results up to date, one at a time. Whatever changes meanwhile is done next. */
  async #work(): Promise<void> {
    if (this.#isWorking || this.#client === null) return;
    this.#isWorking = true;
    for (let job = this.#nextJob(); job !== null; job = this.#nextJob()) {
      this.#failure = await job.then(() => '', messageOf);
      this.#publish();
      if (this.#failure !== '') await sleep(RETRY_MS);
    }
    this.#failure = '';
    this.#isWorking = false;
  }

  /** Start the most urgent piece of work, or return null if all results are up to date. */
  #nextJob(): Promise<void> | null {
    const { checked, tried, photos } = this;
    const view = this.view!;
    const converted = this.#converted;
    if (this.#isHidden) return null;
    // A photo to try comes first, because a pupil waits for it. It uses the model that `#check` has already loaded, so
    // it needs no network. It is classified again whenever `#check` has stored another view object.
    if (checked && tried && tried.view !== checked.view) return this.#guess(tried, checked.view);
    if (this.#isOver) return null;
    if (converted?.photos !== photos || !takesSameExamples(converted.view, view)) return this.#convert(view, photos);
    const isChecked = checked?.view.round === view.round && checked.view.model.sha256 === view.model.sha256;
    return isChecked && checked.photos === photos ? null : this.#check(view, converted);
  }

  async #convert(view: PhoneView, photos: readonly Photo[]): Promise<void> {
    const jpegs = photos.length === 0 ? [new ImageData(1, 1)] : photos.map(({ jpeg }) => jpeg);
    const shard = await this.#client!.shardOf(view.artifacts, jpegs);
    if (this.#isOver) return;
    this.#converted = { view, photos, shard };
    this.#train();
  }

  /** Classify the pupil's photos with the model of `view`, and record whether each best guess is right. */
  async #check(view: PhoneView, { photos, shard }: Converted): Promise<void> {
    // Null stands for the photos that `#train` has given to the client. Only the blank image has to be passed.
    const guesses = await this.#client!.guess(view.model, photos.length === 0 ? shard : null);
    const bestThings = guesses.map(([best]) => view.things[best!.index]);
    const right = photos.map(({ thing }, index) => bestThings[index] === thing);
    this.checked = this.#isOver ? { view, photos: [], right: [] } : { view, photos, right };
  }

  async #guess(tried: Tried, view: PhoneView): Promise<void> {
    const shard = await this.#client!.shardOf(view.artifacts, [tried.jpeg]);
    const [guesses] = await this.#client!.guess(view.model, shard);
    if (this.tried === tried) this.tried = { jpeg: tried.jpeg, view, guesses: guesses! };
  }
}

/** Return whether photos that were converted and labelled for one view also fit the other. */
function takesSameExamples(a: PhoneView, b: PhoneView): boolean {
  return a.artifacts.sha256 === b.artifacts.sha256 && a.things.join() === b.things.join();
}
