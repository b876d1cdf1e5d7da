/**
 * The list in `<fedbus-client>` of the answers that a visitor's browser keeps, in which they change and delete them.
 *
 * It has those of the element's own run, and those on the shelves of all other runs. It needs no gateway, so it also
 * appears below a view that says why the element does not work.
 */
import type { KeptExample } from '../api';
import { isLater, storedLedgers } from '../visitor/stored_ledgers';
import type { Shelf } from '../visitor/shelves';
import { CORRECTING, FORMS } from '../words/english';
import type { Wording } from '../words/wording';
import { button, form, h, say } from './dom';
import { pictureOrText } from './example_view';
import type { Host } from './host';
import { asProblem, problemView } from './problems';
import { wordingFor } from './word_hints';

const WORDS = { ...CORRECTING, ...FORMS };
const STATE_KEYS = { waiting: 'notSent', arrived: 'sent', dropped: 'takenOut', lost: 'neverSent' } as const;

/** The answers for one run. */
export interface Answers extends Pick<Shelf, 'key' | 'examples' | 'classes' | 'pseudonyms' | 'forget' | 'relabel'> {
  /** Ask the model about this example again. Only the element's own run can. */
  open?(example: KeptExample): unknown;
}

const lists = new WeakMap<object, KeptList>();

/** Return the element's list, and create it if necessary. It has a separate box until a view detaches it. */
export function keptList(host: Host<never>): KeptList {
  if (!lists.has(host)) lists.set(host, new KeptList(host));
  return lists.get(host)!;
}

export class KeptList {
  readonly node = h('div', 'kept', { hidden: true, tabIndex: -1 });
  readonly #wording: Wording<keyof typeof WORDS>;
  readonly #box: HTMLElement;
  readonly #title = h('strong', '');
  readonly #heading = h('div', 'heading', {}, this.#title);
  readonly #list = h('div', 'examples');
  readonly #pseudonym = h('small', 'pseudonym');
  /** The open question or form, below the heading or a row. */
  readonly #panel = h('div', 'panel', { role: 'group', tabIndex: -1 });
  /** The rows by run, id and label, so that another label makes a new row. Reused rows keep focus and pictures. */
  readonly #rows = new Map<string, HTMLElement>();
  #problem: HTMLElement | null = null;
  #shelves: readonly Shelf[] = [];
  /** The number of answers that a later version has stored. They have no rows, and only "Delete all" reaches them. */
  #unreadable = 0;
  #own: Answers | null = null;
  #isStored = true;

  constructor(private readonly host: Host<never>) {
    this.#wording = wordingFor(host, WORDS);
    const remover = button(this.#wording.text('deleteAll'), () => this.#askToDeleteAll(), 'quiet');
    this.#heading.append(remover);
    this.node.append(this.#heading, this.#list, this.#pseudonym);
    const { lang, dir } = host.box;
    this.#box = h('div', 'box visitor shelf', { lang, dir, hidden: true }, this.node);
    host.root.append(this.#box);
    void this.#attempt(() => this.#readShelves());
  }

  /** Remove the separate box, and return the list for a view to place. */
  detach(): HTMLElement {
    this.#box.remove();
    return this.node;
  }

  /** Show the answers of the element's own run as its client reports them, instead of that run's shelf. */
  show(own: Answers, isStored: boolean): void {
    this.#own = own;
    this.#isStored = isStored;
    this.#render();
  }

  async #readShelves(): Promise<void> {
    const ledgers = [...(await storedLedgers()).values()];
    if (ledgers.length === 0) return;
    this.#unreadable = ledgers.filter(isLater).reduce((sum, { entries }) => sum + (entries?.length ?? 1), 0);
    const { shelves } = await import('../visitor/visitor');
    this.#shelves = await shelves();
    for (const shelf of this.#shelves) shelf.watch(() => this.#render(), this.host.signal);
  }

  get #runs(): Answers[] {
    const others = this.#shelves.filter(({ key }) => key !== this.#own?.key);
    return this.#own ? [...others, this.#own] : others;
  }

  async #attempt(work: () => Promise<unknown>): Promise<void> {
    this.#problem?.remove();
    try {
      await work();
    } catch (error) {
      const [problem, show] = problemView(this.host);
      this.#problem = this.node.appendChild(problem);
      show(asProblem(error));
    }
    this.#render();
  }

  #render(): void {
    const { text } = this.#wording;
    const outdated = new Set(this.#rows.keys());
    for (const run of this.#runs) {
      for (const kept of run.examples) {
        const key = JSON.stringify([run.key, 'open' in run, kept.id, kept.label]);
        const row = this.#rows.get(key) ?? this.#addRow(run, kept);
        this.#rows.set(key, row);
        outdated.delete(key);
        row.part.toggle('arrived', kept.state === 'arrived');
        say(row.querySelector('small')!, text(STATE_KEYS[kept.state]));
        const earlier = kept.earlierLabels.map((label) =>
          text('earlierCounts', { answer: this.#wording.name(label ?? '…') }),
        );
        say(row.querySelector('[part~=earlier]')!, earlier.join(' '));
      }
    }
    for (const key of outdated) {
      const row = this.#rows.get(key)!;
      if (row.nextSibling === this.#panel) this.#panel.remove();
      row.remove();
      this.#rows.delete(key);
    }
    say(this.#title, text(this.#isStored ? 'kept' : 'keptInPage'));
    // The pseudonyms outlast the examples, because deleting takes nothing out of the model.
    const names = this.#runs.flatMap(({ pseudonyms }) => pseudonyms);
    say(this.#pseudonym, names.length > 0 ? text('pseudonym', { name: names.join(', ') }) : '');
    const isEmpty = this.#rows.size + this.#unreadable === 0;
    this.#heading.hidden = isEmpty;
    this.node.hidden = isEmpty && names.length === 0;
    this.#box.hidden = this.node.hidden;
    if (isEmpty) this.#panel.remove();
  }

  /** Insert a row at the top and return it. `#render` writes the state and the earlier labels into it. */
  #addRow(run: Answers, kept: KeptExample): HTMLElement {
    const wording = this.#wording;
    const { text } = wording;
    const answer = wording.name(kept.label);
    const caption = h('span', 'caption', {}, h('strong', '', {}, answer), h('small', ''), h('small', 'earlier'));
    const opener = run.open
      ? h('button', 'opener', { title: text('askAgain'), onclick: () => run.open!(kept) }, caption)
      : h('div', 'opener', {}, caption);
    void pictureOrText(kept.example, wording).then((node) => node && opener.prepend(node));
    const editor = button(text('change'), () => this.#offerLabels(row, run, kept), 'quiet edit');
    editor.ariaLabel = text('changeOne', { answer });
    editor.hidden = run.classes.length === 0;
    const remover = button(text('delete'), () => this.#askToDelete(row, 1, () => run.forget(kept.id)), 'quiet');
    remover.ariaLabel = text('deleteOne', { answer });
    const row = h('div', 'example', {}, opener, editor, remover);
    this.#list.prepend(row);
    return row;
  }

  #askToDeleteAll(): void {
    this.#askToDelete(this.#heading, this.#rows.size + this.#unreadable, () => this.#forgetAll());
  }

  async #forgetAll(): Promise<void> {
    if (this.#unreadable > 0) await (await import('../visitor/visitor')).forgetLater();
    this.#unreadable = 0;
    await Promise.all(this.#runs.map((run) => run.forget()));
  }

  #askToDelete(above: HTMLElement, count: number, forget: () => Promise<unknown>): void {
    const { text } = this.#wording;
    const question = text('askDelete', { count });
    const confirm = button(text('yesDelete'), () => this.#finish(forget), 'confirm');
    const buttons = h('div', 'buttons', {}, confirm, this.#backButton(above));
    this.#open(above, question, h('p', 'text', {}, question), buttons);
  }

  #offerLabels(row: HTMLElement, run: Answers, { id, label }: KeptExample): void {
    const wording = this.#wording;
    const { text } = wording;
    const isNumber = typeof label === 'number';
    const options = (): Node[] => run.classes.map((name) => new Option(wording.name(name), name));
    const field = isNumber
      ? h('input', 'field', { type: 'number', step: 'any', required: true })
      : h('select', 'field', {}, ...options());
    field.value = String(label);
    const save = (): Promise<void> => run.relabel(id, isNumber ? Number(field.value) : field.value);
    const buttons = h('div', 'buttons', {}, h('button', 'button', {}, text('saveAnswer')), this.#backButton(row));
    const name = text('rightValue');
    const note = h('small', '', {}, text('changeNote'));
    this.#open(
      row,
      name,
      form(() => this.#finish(save), h('label', '', {}, name, field), note, buttons),
    );
  }

  #open(above: HTMLElement, name: string, ...nodes: Node[]): void {
    this.#panel.ariaLabel = name;
    this.#panel.replaceChildren(...nodes);
    above.after(this.#panel);
    this.#panel.focus();
  }

  #backButton(above: HTMLElement): HTMLElement {
    const close = (): void => {
      this.#panel.remove();
      above.querySelector('button')!.focus();
    };
    return Object.assign(button(this.#wording.text('back'), close, 'back'), { type: 'button' });
  }

  /** Close the panel, and do what the visitor has confirmed in it. */
  async #finish(work: () => Promise<unknown>): Promise<void> {
    this.#panel.remove();
    await this.#attempt(work);
    (this.node.hidden ? this.host.box : this.node).focus({ preventScroll: true });
  }
}
