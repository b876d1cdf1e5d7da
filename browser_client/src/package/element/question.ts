/**
 * One example in the view for a run with visitors (correcting.ts). It has three nodes: `subject` shows the example,
 * `result` what the model says, and `step` the controls with which the visitor confirms or corrects that.
 *
 * The page always gets the visitor's answer. The run trains on it only if the visitor shares it.
 */
import type { About, Example, Prediction } from '../api';
import type { CORRECTING, FORMS } from '../words/english';
import type { Wording } from '../words/wording';
import { button, form, h } from './dom';
import type { Host } from './host';
import { predictionText, predictionDetail, verdict } from './verdict';

/** Most classes that the visitor sees as buttons. With more, a field searches them. */
export const MAX_CHOICES = 12;

/** The name of a class, or a number for a regression model. */
export type Label = string | number;

/** The predictions of one version of the model, the most probable first, and the description of that version. */
interface Result {
  readonly predictions: readonly Prediction[];
  readonly about: About;
}

/** The connection to the page and the run, which the surrounding view provides. */
interface Teacher extends Pick<Host<never>, 'emit'> {
  /** Return whether the run takes answers. */
  isOpen(): boolean;
  /** Return whether the visitor has declined to share their answers. */
  isDeclined(): boolean;
  /** Give the answer to the run, asking for consent if necessary. Return whether the browser has stored it. */
  teach(label: Label): Promise<boolean>;
  /** Called when `isShared` may have changed. */
  onChange(): void;
}

export class Question {
  readonly subject = h('div', 'subject');
  readonly result = h('div', 'verdict', { ariaLive: 'polite' });
  readonly step = h('div', 'step', { tabIndex: -1 });
  #first: Result | undefined;
  #latest: Result | undefined;
  /** True once the browser keeps the answer for the run. */
  isShared: boolean;

  /** `label` is the visitor's answer, if they have shared one earlier. */
  constructor(
    private readonly wording: Wording<keyof typeof CORRECTING | keyof typeof FORMS>,
    private readonly teacher: Teacher,
    readonly example: Example,
    private label?: Label,
  ) {
    this.isShared = label !== undefined;
    this.result.append(h('progress', 'progress', { ariaLabel: wording.text('working') }));
  }

  /** Show the predictions of the first model, or of a later one. */
  show(predictions: readonly Prediction[], about: About): void {
    this.#latest = { predictions, about };
    if (this.#first === undefined) {
      this.#first = this.#latest;
      this.step.replaceChildren(...this.#firstStep());
      // Later models and reopened examples send no event, which would overwrite the visitor's choice in a form.
      if (!this.isShared) this.teacher.emit('fedbus-prediction', predictionDetail(this.example, predictions, about));
    }
    this.#showVerdict();
  }

  /** Show the prediction in `result`. If it comes from the model of a later round, add what the first model said. */
  #showVerdict(): void {
    const first = this.#first!;
    // Keep the first prediction until the answer is final. If a new model replaced it, a click on "Right" could
    // confirm a class that they have not read.
    const { predictions, about } = this.isShared ? this.#latest! : first;
    const earlierPrediction =
      about.round === first.about.round ? undefined : predictionText(first.predictions[0]!, this.wording);
    const nodes = verdict(predictions, about, earlierPrediction, this.wording);
    // Screen readers would repeat an unchanged verdict.
    const isSame = nodes.map((node) => node.textContent).join('') === this.result.textContent;
    if (!isSame) this.result.replaceChildren(...nodes);
  }

  /** Show the next step. It takes the focus, because the pressed button disappears. */
  #showStep(nodes: Node[]): void {
    this.step.replaceChildren(...nodes);
    this.step.focus();
  }

  /** Return the content of `step` at rest: the given answer, or else the controls to give one. */
  #firstStep(): Node[] {
    if (this.label === undefined) return this.#controls();
    if (!this.isShared) return this.#unsharedAnswer(this.label);
    const change = button(this.wording.text('change'), () => this.#showStep(this.#otherLabels()), 'change');
    return [...this.#sharedAnswer(this.label), h('div', 'buttons', {}, change)];
  }

  #controls(): Node[] {
    const { text } = this.wording;
    const best = this.#first!.predictions[0]!;
    // Only a regression predicts a `value`. It is never exactly right, so the visitor is asked for the true number.
    if (best.value !== undefined) return [this.#numberField()];
    const right = button(text('right'), () => this.#choose(best.label), 'right');
    const others = (): Node[] => this.#classField(best.label, () => this.#controls());
    const wrong = button(text('wrong'), () => this.#showStep(others()), 'wrong');
    return [h('strong', '', {}, text('isRight')), h('div', 'buttons', {}, right, wrong)];
  }

  /** Return the controls that change a shared answer. They do not refer to the verdict, which follows each new model. */
  #otherLabels(): Node[] {
    const note = h('small', '', {}, this.wording.text('changeNote'));
    if (typeof this.label === 'number') return [this.#numberField(), note];
    return [...this.#classField(null, () => this.#firstStep()), note];
  }

  #ownAnswer(label: Label): Node {
    return h('p', 'text', {}, this.wording.text('yourAnswer', { answer: this.wording.name(label) }));
  }

  #sharedAnswer(label: Label): Node[] {
    const nodes = [this.#ownAnswer(label)];
    const isLongText = this.#first!.predictions[0]!.pieces !== undefined;
    if (isLongText) nodes.push(h('small', '', {}, this.wording.text('learnsStart')));
    return nodes;
  }

  /** Return an answer that only the page has got, with buttons to change it, or to share it after all. */
  #unsharedAnswer(label: Label): Node[] {
    const { text } = this.wording;
    const change = button(text('change'), () => this.#showStep(this.#controls()), 'change');
    const buttons = h('div', 'buttons', {}, change);
    if (this.teacher.isOpen()) buttons.append(button(text('share'), () => this.#share(label), 'quiet share'));
    return [this.#ownAnswer(label), h('small', 'unshared', {}, text('notShared')), buttons];
  }

  /** Give the visitor's answer to the page at once, and then offer it to the run. */
  async #choose(label: Label): Promise<void> {
    const { teacher, example } = this;
    this.label = label;
    teacher.emit('fedbus-choice', { example, label, predicted: { ...this.#first!.predictions[0]! } });
    if (this.isShared || (teacher.isOpen() && !teacher.isDeclined())) await this.#share(label);
    else this.#showStep(this.#firstStep());
  }

  /** Give an answer to the run. Without consent, or after a failure, it stays on the screen as not shared. */
  async #share(label: Label): Promise<void> {
    const meter = h('progress', 'progress', { ariaLabel: this.wording.text('working') });
    this.#showStep([...this.#sharedAnswer(label), h('small', 'pending', {}, this.wording.text('notSent')), meter]);
    this.isShared = await this.teacher.teach(label);
    this.teacher.onChange();
    this.#showVerdict();
    this.step.replaceChildren(...this.#firstStep());
    // Take back the focus if it was lost when the consent form closed, but not from a visitor who is typing elsewhere.
    if (document.activeElement === document.body) this.step.focus({ preventScroll: true });
  }

  #numberField(): Node {
    const { text } = this.wording;
    const field = h('input', 'field', { type: 'number', step: 'any', required: true });
    const label = h('label', '', {}, text('rightValue'), field);
    return form(() => this.#choose(field.valueAsNumber), label, h('button', 'button primary', {}, text('teach')));
  }

  /** Return a button for each likely class but the `rejected` one, and a search if the model has more. */
  #classField(rejected: string | null, stepBefore: () => Node[]): Node[] {
    const { text } = this.wording;
    const likely = this.#first!.predictions.map(({ label }) => label).filter((label) => label !== rejected);
    const choices = h('div', 'buttons choices', { role: 'group', ariaLabel: text('whatIsRight') });
    const offer = (labels: readonly string[]): void => {
      choices.replaceChildren(...labels.slice(0, MAX_CHOICES).map((label) => this.#choice(label)));
      if (labels.length === 0) choices.append(h('small', '', {}, text('noMatch')));
    };
    offer(likely);
    const back = button(text('back'), () => this.#showStep(stepBefore()), 'quiet back');
    const title = h('div', 'heading', {}, h('strong', '', {}, text('whatIsRight')), back);
    if (this.#first!.about.classes.length <= MAX_CHOICES) return [title, choices];
    const placeholder = text('search', { count: this.#first!.about.classes.length });
    const field = h('input', 'field', { type: 'search', placeholder, ariaLabel: placeholder });
    field.oninput = () => {
      const word = field.value.trim();
      const found = word ? this.#search(word) : likely;
      offer(found.filter((label) => label !== rejected));
    };
    return [title, field, choices];
  }

  #choice(label: string): Node {
    const choice = button(this.wording.name(label), () => this.#choose(label));
    choice.value = label;
    return choice;
  }

  /** Return the classes whose shown names contain a word, the best match first. */
  #search(word: string): string[] {
    const { language } = this.wording;
    const shown = (label: string): string => this.wording.name(label).toLocaleLowerCase(language);
    const matchIndex = (label: string): number => shown(label).indexOf(word.toLocaleLowerCase(language));
    const found = this.#first!.about.classes.filter((label) => matchIndex(label) >= 0);
    return found.sort((a, b) => matchIndex(a) - matchIndex(b) || shown(a).length - shown(b).length);
  }
}
