/** The state of the page: the corrections, the open view with its chosen photo, the steps to undo, and saving. */
import { asSentence, quantity } from '../dashboard/format';
import { GatewayError } from '../gateway/responses';
import {
  type Advice,
  type ListedPhoto,
  MAX_CORRECTIONS,
  type NewCorrection,
  type NewCorrections,
  type Review,
  type Saved,
} from '../schemas/generated/review';
import { Choices } from './choices';
import type { Unsaved } from './unsaved';
import {
  countsOf,
  firstView,
  guessOf,
  isSame,
  labelOf,
  type Labels,
  namedClasses,
  reordered,
  type Section,
  sectionsOf,
  type View,
} from './views';

export interface Server {
  load(): Promise<Review>;
  /** A server that has `advise` only returns the numbers. */
  save(corrections: NewCorrections): Promise<Saved | Pick<Saved, 'numbers'>>;
  /** Return the advice for all saved corrections. The next ones are saved meanwhile. */
  advise?(lookingAt: string | null): Promise<Advice>;
}

interface Change {
  readonly photo: ListedPhoto;
  /** The photo's label from the person before the change. */
  readonly before: string | null;
  /** Whether another tab or a spreadsheet has labelled the photo since. */
  isOvertaken: boolean;
}

/** What one undo reverses: the label of a photo, or the move of all labels of a class that the run lacks. */
interface Step {
  readonly changes: readonly Change[];
  readonly isMove: boolean;
}

/** Return the training photos and the test photos. */
export const everyPhotoOf = ({ photos, tests }: Review): ListedPhoto[] => [...photos, ...tests];

export class Session implements Labels {
  review: Review;
  advice: Advice;
  choices: Choices;
  corrections = new Map<string, string>();
  stranded = new Map<string, string>();
  carried = new Map<string, string | null>();
  counts = countsOf([], this);
  view: View;
  sections: readonly Section[] = [];
  /** The photos of all sections, and the position of the chosen one among them. */
  shown: readonly ListedPhoto[] = [];
  position = 0;
  /** What the last step did. */
  said = '';
  /** The server's message about the CSV file, or why it gave no advice. */
  problem: string;
  /** Why the last attempt to save failed, or null if it succeeded. */
  failure: string | null = null;
  /** True once the gateway has said that it no longer has the run. */
  isRunDeleted = false;
  /** Returns the position of the photo under the pointer. */
  pointedAt: () => number | null = () => null;
  #steps: Step[] = [];
  #classes: ReadonlySet<string> = new Set();
  /** The number of each photo's newest correction on the server, as far as this page knows. */
  #numbers = new Map<string, number>();
  /** The chosen photo, while it shows its guess from before the advice. Enter must give what the person has read. */
  #held: ListedPhoto | null = null;
  /** False while the chosen photo waits for its guess, because its correction is gone. */
  #mayHold = true;
  #isSaving = false;
  #isAdvising = false;
  #isAdviceDue = false;
  /** Counts changes and saves, so that a list that was requested before one of them is not shown. */
  #revision = 0;

  constructor(
    private readonly server: Server,
    review: Review,
    readonly unsaved: Unsaved,
    private readonly onChange: () => void,
  ) {
    this.review = review;
    this.advice = review.advice;
    this.problem = review.problem;
    this.choices = new Choices(review.classes);
    this.#readCorrections(review);
    this.#readGuesses();
    this.view = firstView(review.photos, this.corrections);
    this.#arrange();
  }

  get chosen(): ListedPhoto | null {
    return this.shown[this.position] ?? null;
  }

  get canUndo(): boolean {
    return this.#steps.length > 0;
  }

  /** The classes that the person has given to no photo. */
  get unconfirmed(): readonly string[] {
    const named = new Set(namedClasses(this.review.classes, this.counts));
    return this.advice.unconfirmed.map((index) => this.review.classes[index]!).filter((name) => named.has(name));
  }

  open(view: View): void {
    this.view = view;
    this.#release();
    this.#arrange();
    this.onChange();
  }

  choose(position: number): void {
    this.position = Math.max(0, Math.min(position, this.shown.length - 1));
    if (this.chosen !== this.#held) this.#release();
    this.onChange();
  }

  /** Give the chosen photo a class, and go on to the next photo. */
  correct(label: string): void {
    const photo = this.chosen;
    if (photo === null) return;
    if (label !== this.corrections.get(photo.id)) this.#step([photo], label);
    this.said = `${photo.file}: labelled as ${label}`;
    this.choose(this.position + 1);
    void this.save();
  }

  /** Confirm the chosen photo's label, or the labeller's guess if it has none. */
  confirm(): void {
    const label = this.chosen && (labelOf(this.chosen, this) ?? this.chosen.guess);
    if (label !== null) this.correct(label);
  }

  /** Remove the chosen photo's correction, however old it is. */
  takeBack(): void {
    const photo = this.chosen;
    if (photo === null || !this.corrections.has(photo.id)) return;
    this.#step([photo], null);
    this.said = `${photo.file}: your label was taken back`;
    this.#mayHold = false;
    this.onChange();
    void this.save();
  }

  /** Give a class of the run to all photos whose label is one that the run lacks, as after a class was renamed. */
  move(from: string, to: string): void {
    const byId = new Map(everyPhotoOf(this.review).map((photo) => [photo.id, photo]));
    const photos = [...byId.values()].filter(({ id }) => this.stranded.get(id) === from);
    if (photos.length === 0) return;
    this.#step(photos, to, { isMove: true });
    this.said = `${quantity(photos.length, 'labels')} moved from ${from} to ${to}`;
    this.open(this.view);
    void this.save();
  }

  /** Undo the last step, and choose its photo. */
  undo(): void {
    const step = this.#steps.pop();
    if (step === undefined) return;
    const undone = step.changes.filter(({ isOvertaken }) => !isOvertaken);
    const replaces = ({ id }: ListedPhoto): number => this.#numbers.get(id) ?? 0;
    this.#set(undone.map(({ photo, before }) => ({ photo: photo.id, label: before, replaces: replaces(photo) })));
    const { photo, before, isOvertaken } = step.changes[0]!;
    if (step.isMove) {
      this.said = `${quantity(undone.length, 'labels')} moved back to ${before}`;
      this.open(this.view);
    } else {
      if (isOvertaken) this.#sayKept(photo.file);
      else this.said = `${photo.file}: ${before === null ? 'your label was taken back' : `back to ${before}`}`;
      this.#goTo(photo);
    }
    this.#mayHold = false;
    void this.save();
  }

  /** Send the unsaved corrections, one request at a time, so that they arrive in their order. */
  async save(): Promise<void> {
    if (this.#isSaving || this.unsaved.size === 0) return;
    this.#isSaving = true;
    let isOutdated = false;
    try {
      while (this.unsaved.size > 0) {
        const batch = this.unsaved.all.slice(0, MAX_CORRECTIONS);
        const saved = await this.server.save({ corrections: batch, looking_at: this.#lookingAt });
        batch.forEach((correction, place) => this.#acknowledge(correction, saved.numbers[place] ?? null));
        this.failure = null;
        this.#revision += 1;
        if (saved.numbers.includes(null)) isOutdated = true;
        if ('advice' in saved) {
          this.problem = saved.problem;
          if (saved.advice.listing === this.advice.listing) this.#follow(saved.advice);
          else isOutdated = true;
        } else void this.#askForAdvice();
        this.onChange();
      }
    } catch (error) {
      this.failure = (error as Error).message;
    }
    this.#isSaving = false;
    this.onChange();
    if (isOutdated) await this.refresh();
  }

  /** Try again to reach a server that has failed. */
  async retry(): Promise<void> {
    this.unsaved.forgetSavedElsewhere();
    await (this.unsaved.size > 0 ? this.save() : this.refresh());
  }

  /** Show what another tab, a spreadsheet or a later run has changed. */
  async refresh(): Promise<void> {
    const revision = this.#revision;
    let review: Review;
    try {
      review = await this.server.load();
    } catch (error) {
      this.failure = (error as Error).message;
      this.isRunDeleted = error instanceof GatewayError && error.code === 'run_unknown';
      return this.onChange();
    }
    if (revision !== this.#revision) return;
    if (this.unsaved.size === 0) this.failure = null;
    this.problem = review.problem;
    const relabelled = everyPhotoOf(review).filter((photo) => photo.correction_number !== this.#numbers.get(photo.id));
    // The response to a save may still be on its way.
    const ofOthers = new Set(relabelled.map(({ id }) => id).filter((id) => this.unsaved.of(id) === undefined));
    for (const change of this.#steps.flatMap(({ changes }) => changes))
      change.isOvertaken ||= ofOthers.has(change.photo.id);
    this.#readCorrections(review);
    if (review.advice.listing !== this.advice.listing) this.#replace(review);
    else if (ofOthers.size > 0) this.#follow(review.advice);
    this.onChange();
  }

  /** Ask for one advice at a time. Labels that are saved meanwhile share the next one. */
  async #askForAdvice(): Promise<void> {
    this.#isAdviceDue = true;
    if (this.#isAdvising) return;
    this.#isAdvising = true;
    while (this.#isAdviceDue) {
      this.#isAdviceDue = false;
      try {
        const advice = await this.server.advise!(this.#lookingAt);
        this.problem = '';
        // Such advice can take seconds. By then, the person has read the chosen photo's guess.
        this.#mayHold = true;
        if (advice.listing === this.advice.listing) this.#follow(advice);
        else await this.refresh();
      } catch (error) {
        const reason = asSentence((error as Error).message);
        this.problem = `Your labels are saved, but the guesses are out of date. ${reason}`;
      }
      this.onChange();
    }
    this.#isAdvising = false;
  }

  get #lookingAt(): string | null {
    return this.view.kind === 'unchecked' ? (this.chosen?.id ?? null) : null;
  }

  /** Show the photos of a later run, or a site's new photos. */
  #replace(review: Review): void {
    const { chosen, view, review: before } = this;
    // Undo must not change a photo that the person can no longer see.
    const listed = new Set(everyPhotoOf(review).map(({ id }) => id));
    this.#steps = this.#steps.filter(({ changes }) => changes.every(({ photo }) => listed.has(photo.id)));
    this.review = review;
    this.advice = review.advice;
    this.choices = new Choices(review.classes);
    // New photos at a site must not take the person from test photos to others, which show a guess.
    const staysInTests = this.view.kind === 'tests' && review.tests.length > 0;
    const first = firstView(review.photos, this.corrections);
    // A site's photos arrive while the person labels. The next key must still label the photo that they see.
    const hasSameClasses = JSON.stringify(review.classes) === JSON.stringify(before.classes);
    const hasSameFirstView = first.kind === firstView(before.photos, this.corrections).kind;
    const goesOn = review.is_at_site && hasSameClasses && (hasSameFirstView || staysInTests);
    const kept = goesOn ? everyPhotoOf(review).find((photo) => isSame(photo, chosen)) : undefined;
    this.view = kept || staysInTests ? view : first;
    this.#held = kept ?? null;
    this.#readGuesses();
    this.#arrange();
    if (kept) this.#keepChosen(kept);
  }

  #keepChosen(photo: ListedPhoto): void {
    if (this.view.kind === 'unchecked') {
      this.shown = [photo, ...this.shown.filter((other) => other !== photo)];
      this.sections = [{ title: null, photos: this.shown }];
    }
    this.position = Math.max(0, this.shown.indexOf(photo));
  }

  /** Show new guesses, and order the unchecked photos that are still ahead. */
  #follow(advice: Advice): void {
    this.advice = advice;
    this.#held = this.#mayHold ? this.chosen : null;
    if (this.unsaved.size === 0) this.#mayHold = true;
    this.#readGuesses();
    if (this.view.kind !== 'unchecked') return;
    const pointedAt = this.pointedAt();
    const stays = ({ id }: ListedPhoto, position: number): boolean =>
      position <= this.position || position === pointedAt || this.corrections.has(id);
    this.shown = reordered(this.shown, this.#ordered(), stays);
    this.sections = [{ title: null, photos: this.shown }];
  }

  #release(): void {
    this.#mayHold = true;
    if (this.#held === null) return;
    this.#held = null;
    this.#readGuesses();
  }

  #readGuesses(): void {
    const { photos, classes } = this.review;
    const carried = new Map<string, string | null>();
    photos.forEach((photo, index) => {
      const advised = this.advice.guesses[index] ?? null;
      let guess = advised === null ? null : classes[advised]!;
      if (photo.id === this.#held?.id) guess = guessOf(photo, this);
      if (guess !== photo.label) carried.set(photo.id, guess);
    });
    this.carried = carried;
    this.counts = countsOf(photos, this);
  }

  #readCorrections(review: Review): void {
    const photos = everyPhotoOf(review);
    this.#classes = new Set(review.classes);
    this.stranded.clear();
    this.#numbers = new Map(photos.map(({ id, correction_number }) => [id, correction_number]));
    const stored = photos.map(({ id, correction }) => ({ photo: id, label: correction }));
    for (const { photo, label } of [...stored, ...this.unsaved.all]) this.#show(photo, label);
  }

  /** `number` is null if the server has refused to undo a step, because the photo has a later label. */
  #acknowledge(sent: NewCorrection, number: number | null): void {
    this.unsaved.forget(sent);
    if (number === null)
      return this.#sayKept(everyPhotoOf(this.review).find(({ id }) => id === sent.photo)?.file ?? '');
    this.#numbers.set(sent.photo, number);
    const waiting = this.unsaved.of(sent.photo);
    if (waiting !== undefined && waiting.replaces !== null) this.unsaved.add({ ...waiting, replaces: number });
  }

  #sayKept(file: string): void {
    this.said = `${file}: not undone, because it has a later label from elsewhere`;
  }

  #ordered(): ListedPhoto[] {
    return this.advice.order.map((index) => this.review.photos[index]!);
  }

  #arrange(): void {
    const isTests = this.view.kind === 'tests';
    this.sections = sectionsOf(this.view, isTests ? this.review.tests : this.#ordered(), this.review.classes, this);
    this.shown = this.sections.flatMap(({ photos }) => photos);
    // Test photos are a random sample only if they are labelled in their order.
    const next = isTests ? this.shown.findIndex(({ id }) => !this.corrections.has(id)) : 0;
    this.position = Math.max(0, next);
  }

  #goTo(photo: ListedPhoto): void {
    const positionOf = (): number => this.shown.findIndex((shown) => isSame(shown, photo));
    if (positionOf() < 0) this.open({ kind: photo.is_test ? 'tests' : 'all' });
    this.choose(positionOf());
  }

  #step(photos: readonly ListedPhoto[], label: string | null, { isMove } = { isMove: false }): void {
    const labelOfPerson = ({ id }: ListedPhoto): string | null =>
      this.corrections.get(id) ?? this.stranded.get(id) ?? null;
    const changes = photos.map((photo) => ({ photo, before: labelOfPerson(photo), isOvertaken: false }));
    this.#steps.push({ changes, isMove });
    this.#set(photos.map(({ id }) => ({ photo: id, label, replaces: null })));
  }

  #set(corrections: readonly NewCorrection[]): void {
    this.#revision += corrections.length;
    for (const correction of corrections) {
      this.#show(correction.photo, correction.label);
      this.unsaved.add(correction);
    }
    this.counts = countsOf(this.review.photos, this);
  }

  #show(photo: string, label: string | null): void {
    this.corrections.delete(photo);
    this.stranded.delete(photo);
    if (label !== null) (this.#classes.has(label) ? this.corrections : this.stranded).set(photo, label);
  }
}
