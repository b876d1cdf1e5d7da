/**
 * The top of `<fedbus-client>` for a website's visitors: a title, a question, and the field for an example to predict.
 * It works before the model is downloaded.
 */
import type { Example } from '../api';
import { button, form, h, photoChooser, say } from './dom';
import type { Host } from './host';
import type { Preview } from './preview';

export class Front {
  /** Receives each example, and null for the button that only starts the download. */
  onUse: (example: Example | null) => void = () => undefined;
  readonly input = h('div', 'input');
  readonly #size = h('span', 'size', { hidden: true });
  readonly #question = h('p', 'text question', { hidden: true });
  readonly #notice = h('p', 'notice', { ariaLive: 'polite' });
  /** Shows the element's children, which the page's author provides for the case that the element does not work. */
  readonly #fallback = h('slot', '', { hidden: true });

  constructor(private readonly host: Host<never>) {
    const title = h('strong', 'title');
    say(title, host.wording.text('title'));
    const heading = h('div', 'heading top', {}, title, this.#question);
    host.box.part.add('visitor');
    host.box.replaceChildren(heading, this.input, this.#notice, this.#fallback);
  }

  /**
   * Show the field for the model's type of input. The columns of a table are known only when the model has loaded, so
   * such a model gets just a button that starts the download.
   */
  showField(input: Preview['input']): void {
    const { text } = this.host.wording;
    say(this.#question, text('question'));
    this.input.replaceChildren();
    const starter = this.#addField(input);
    starter.part.add('primary', 'ask');
    starter.append(' ', this.#size);
  }

  /** Show the size of the download on the button, or hide it if `bytes` is missing. */
  showSize(bytes?: number): void {
    const { wording } = this.host;
    say(this.#size, bytes ? wording.text('download', { size: wording.size(bytes) }) : '');
  }

  /** Say why the element does not work now, and show the fallback. Without a reason, take both away. */
  showNotice(reason?: 'unavailable' | 'localNetwork' | 'reload'): void {
    this.#notice.textContent = reason ? this.host.wording.text(reason) : '';
    this.#fallback.hidden = !reason;
  }

  /** Add the field, and return its button. */
  #addField(input: Preview['input']): HTMLElement {
    const { text } = this.host.wording;
    if (input === 'images') {
      const chooser = photoChooser(this.input, text('choosePhoto'), false, ([file]) => file && this.onUse(file));
      return this.input.appendChild(chooser);
    }
    if (input !== 'texts') return this.input.appendChild(button(text('start'), () => this.onUse(null)));
    const name = text('yourText');
    const field = h('textarea', 'field', { rows: 2, placeholder: name, ariaLabel: name, required: true });
    const submit = (): void => {
      // Trimming empties a field with only spaces. The browser then asks for a text, in the visitor's language.
      field.value = field.value.trim();
      if (field.reportValidity()) this.onUse(field.value);
    };
    const asker = h('button', 'button', {}, text('ask'));
    this.input.append(form(submit, field, asker));
    return asker;
  }
}
