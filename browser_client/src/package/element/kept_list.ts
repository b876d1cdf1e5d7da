/** The list in `<fedbus-client>` of the answers that a visitor's browser keeps, and whether each has counted. */
import type { KeptExample } from '../api';
import type { CORRECTING } from '../words/english';
import type { Wording } from '../words/wording';
import { button, h, say } from './dom';
import { pictureOrText } from './example_view';

interface Actions {
  /** Ask the model about this example again. */
  open(example: KeptExample): unknown;
  /** Delete one example, or all. */
  forget(id?: string): unknown;
}

export class KeptList {
  readonly node = h('div', 'kept', { hidden: true });
  readonly #title = h('strong', '');
  readonly #list = h('div', 'examples');
  /** The rows by id and label, so that another label makes a new row. Reused rows keep their focus and pictures. */
  readonly #rows = new Map<string, HTMLElement>();

  constructor(
    private readonly wording: Wording<keyof typeof CORRECTING>,
    private readonly actions: Actions,
  ) {
    const remover = button(wording.text('deleteAll'), () => actions.forget(), 'quiet');
    this.node.append(h('div', 'heading', {}, this.#title, remover), this.#list);
  }

  /** Bring the rows in line with these examples, which come oldest first. */
  show(examples: readonly KeptExample[], isStored: boolean): void {
    say(this.#title, this.wording.text(isStored ? 'kept' : 'keptInPage'));
    this.node.hidden = examples.length === 0;
    const wanted = new Map(examples.map((kept) => [kept.id + kept.label, kept]));
    for (const [key, row] of this.#rows) {
      if (wanted.has(key)) continue;
      row.remove();
      this.#rows.delete(key);
    }
    for (const [key, kept] of wanted) {
      const row = this.#rows.get(key) ?? this.#addRow(kept);
      this.#rows.set(key, row);
      row.part.toggle('arrived', kept.counted);
      say(row.querySelector('small')!, this.wording.text(kept.counted ? 'sent' : 'notSent'));
    }
  }

  /** Insert a row at the top and return it. Its `<small>` is empty until `show` writes the status into it. */
  #addRow(kept: KeptExample): HTMLElement {
    const { wording, actions } = this;
    const answer = wording.name(kept.label);
    const caption = h('span', 'caption', {}, h('strong', '', {}, answer), h('small', ''));
    const opener = h(
      'button',
      'opener',
      { title: wording.text('askAgain'), onclick: () => actions.open(kept) },
      caption,
    );
    void pictureOrText(kept.example, wording).then((node) => node && opener.prepend(node));
    const remover = button(wording.text('delete'), () => actions.forget(kept.id), 'quiet');
    remover.ariaLabel = wording.text('deleteOne', { answer });
    const row = h('div', 'example', {}, opener, remover);
    this.#list.prepend(row);
    return row;
  }
}
