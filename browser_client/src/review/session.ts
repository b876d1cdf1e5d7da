/** The state of the page: the corrections, the open view with its chosen photo, the steps to undo, and saving. */
import { type ListedPhoto, MAX_CORRECTIONS, type NewCorrection, type Review } from '../schemas/generated/review';
import { Choices } from './choices';
import type { Unsaved } from './unsaved';
import { confirms, countsOf, firstView, labelOf, type Section, sectionsOf, type View } from './views';

export interface Server {
  load(): Promise<Review>;
  save(corrections: readonly NewCorrection[]): Promise<{ readonly problem: string }>;
}

interface Step {
  readonly photo: ListedPhoto;
  /** The photo's correction before the step. */
  readonly before: string | null;
}

/** What a later run replaces. It can have the same name and as many photos as the earlier one. */
const contentOf = ({ run, classes, photos }: Review): string =>
  JSON.stringify([run, classes, photos.map(({ id, file, label }) => [id, file, label])]);

export class Session {
  review: Review;
  choices: Choices;
  corrections = new Map<string, string>();
  counts = countsOf([], this.corrections);
  view: View;
  sections: readonly Section[] = [];
  /** The photos of all sections, and the position of the chosen one among them. */
  shown: readonly ListedPhoto[] = [];
  position = 0;
  /** What the last step did. */
  said = '';
  /** The server's message about the CSV file. */
  problem: string;
  /** Why the last attempt to save failed, or null if it succeeded. */
  failure: string | null = null;
  #steps: Step[] = [];
  #isSaving = false;
  /** Counts changes and saves, so that a list that was requested before one of them is not shown. */
  #revision = 0;

  constructor(
    private readonly server: Server,
    review: Review,
    readonly unsaved: Unsaved,
    private readonly onChange: () => void,
  ) {
    this.review = review;
    this.problem = review.problem;
    this.choices = new Choices(review.classes);
    this.#readCorrections(review);
    this.view = firstView(review.photos, this.corrections);
    this.#arrange();
  }

  get chosen(): ListedPhoto | null {
    return this.shown[this.position] ?? null;
  }

  get canUndo(): boolean {
    return this.#steps.length > 0;
  }

  open(view: View): void {
    this.view = view;
    this.#arrange();
    this.onChange();
  }

  choose(position: number): void {
    this.position = Math.max(0, Math.min(position, this.shown.length - 1));
    this.onChange();
  }

  /** Give the chosen photo a class, and go on to the next photo. */
  correct(label: string): void {
    const photo = this.chosen;
    if (photo === null) return;
    if (label !== this.corrections.get(photo.id)) this.#step(photo, label);
    this.said = `${photo.file}: ${confirms(photo, label) ? 'confirmed as' : 'corrected to'} ${label}`;
    this.choose(this.position + 1);
  }

  /** Confirm the chosen photo's label, or the labeller's guess if it has none. */
  confirm(): void {
    const label = this.chosen && (labelOf(this.chosen, this.corrections) ?? this.chosen.guess);
    if (label !== null) this.correct(label);
  }

  /** Remove the chosen photo's correction, however old it is. */
  takeBack(): void {
    const photo = this.chosen;
    if (photo === null || !this.corrections.has(photo.id)) return;
    this.#step(photo, null);
    this.said = `${photo.file}: your label was taken back`;
    this.onChange();
  }

  /** Undo the last step, and choose its photo. */
  undo(): void {
    const step = this.#steps.pop();
    if (step === undefined) return;
    const { photo, before } = step;
    this.#set(photo.id, before);
    this.said = `${photo.file}: back to ${before ?? photo.label ?? 'no label'}`;
    const positionOf = (): number => this.shown.findIndex(({ file }) => file === photo.file);
    if (positionOf() < 0) this.open({ kind: 'all' });
    this.choose(positionOf());
  }

  /** Send the unsaved corrections, one request at a time, so that they arrive in their order. */
  async save(): Promise<void> {
    if (this.#isSaving || this.unsaved.size === 0) return;
    this.#isSaving = true;
    try {
      while (this.unsaved.size > 0) {
        const batch = this.unsaved.all.slice(0, MAX_CORRECTIONS);
        this.problem = (await this.server.save(batch)).problem;
        this.unsaved.forget(batch);
        this.failure = null;
        this.#revision += 1;
      }
    } catch (error) {
      this.failure = (error as Error).message;
    }
    this.#isSaving = false;
    this.onChange();
  }

  /** Show what another tab, a spreadsheet or a later run has changed. */
  async refresh(): Promise<void> {
    const revision = this.#revision;
    let review: Review;
    try {
      review = await this.server.load();
    } catch (error) {
      this.failure = (error as Error).message;
      return this.onChange();
    }
    if (revision !== this.#revision) return;
    if (this.unsaved.size === 0) this.failure = null;
    this.problem = review.problem;
    const hasOtherPhotos = contentOf(review) !== contentOf(this.review);
    this.#readCorrections(review);
    if (hasOtherPhotos) {
      // Undo must not change a photo that the person can no longer see.
      const listed = new Set(review.photos.map(({ id }) => id));
      this.#steps = this.#steps.filter(({ photo }) => listed.has(photo.id));
      this.review = review;
      this.choices = new Choices(review.classes);
      this.view = firstView(review.photos, this.corrections);
      this.#arrange();
    }
    this.onChange();
  }

  #readCorrections({ photos }: Review): void {
    const stored = photos.map(({ id, correction }) => ({ photo: id, label: correction }));
    for (const { photo, label } of [...stored, ...this.unsaved.all]) this.#show(photo, label);
    this.counts = countsOf(photos, this.corrections);
  }

  #arrange(): void {
    this.sections = sectionsOf(this.view, this.review.photos, this.review.classes, this.corrections);
    this.shown = this.sections.flatMap(({ photos }) => photos);
    this.position = 0;
  }

  #step(photo: ListedPhoto, label: string | null): void {
    this.#steps.push({ photo, before: this.corrections.get(photo.id) ?? null });
    this.#set(photo.id, label);
  }

  #set(photo: string, label: string | null): void {
    this.#revision += 1;
    this.#show(photo, label);
    this.counts = countsOf(this.review.photos, this.corrections);
    this.unsaved.add({ photo, label });
    void this.save();
  }

  #show(photo: string, label: string | null): void {
    if (label === null) this.corrections.delete(photo);
    else this.corrections.set(photo, label);
  }
}
