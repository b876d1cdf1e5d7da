/** Builds the nodes of `<fedbus-client>`. It uses no HTML strings, so that untrusted text cannot become markup. */

/** Create an element. `part` names it for the page's `::part()`, and for the element's own styles. */
export function h<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  part: string,
  properties: Partial<HTMLElementTagNameMap[Tag]> = {},
  ...children: (Node | string)[]
): HTMLElementTagNameMap[Tag] {
  const node = Object.assign(document.createElement(tag), properties);
  if (part) node.part = part;
  node.append(...children);
  return node;
}

export const button = (text: string, onclick: () => unknown, part = ''): HTMLButtonElement =>
  h('button', `button ${part}`, { onclick }, text);

/** Return a card with a name, for a group of controls. */
export const group = (name: string, part: string): HTMLElement =>
  h('div', `card ${part}`, { role: 'group', ariaLabel: name }, h('strong', 'name', {}, name));

/** Show a text, or hide the node if there is none. Skip an unchanged text, which screen readers would repeat. */
export function say(node: HTMLElement, text = ''): void {
  if (node.textContent !== text) node.textContent = text;
  // Before hiding a focused node, move the focus to the element's outer box. Keyboard users would otherwise lose it.
  if (!text && node.matches(':focus')) node.closest<HTMLElement>('[part~=box]')!.focus();
  node.hidden = !text;
}

/** Show the completed share of some work. With null, the bar shows only that the work goes on. */
export function fill(bar: HTMLProgressElement, share: number | null): void {
  if (share === null) bar.removeAttribute('value');
  else bar.value = share;
}

/** Return a form that calls `onSubmit` instead of leaving the page. */
export function form(onSubmit: () => unknown, ...children: Node[]): HTMLFormElement {
  const onsubmit = (event: Event): void => {
    event.preventDefault();
    onSubmit();
  };
  return h('form', 'form', { onsubmit }, ...children);
}

/** Return a button that asks for pictures. The visitor can also drop them on `area`. */
export function photoChooser(
  area: HTMLElement,
  label: string,
  multiple: boolean,
  onFiles: (files: File[]) => void,
): HTMLElement {
  const input = h('input', '', { type: 'file', accept: 'image/*', multiple, hidden: true });
  area.append(input);
  input.onchange = () => {
    onFiles([...input.files!]);
    // Without this reset, choosing the same file again would fire no event.
    input.value = '';
  };
  area.ondragover = (event) => {
    event.preventDefault();
    area.part.add('dropping');
  };
  area.ondragleave = () => area.part.remove('dropping');
  area.ondrop = (event) => {
    event.preventDefault();
    area.part.remove('dropping');
    onFiles([...event.dataTransfer!.files]);
  };
  return button(label, () => input.click(), 'upload');
}

/** Add styles in a way that a Content-Security-Policy allows. */
export function addStyle(root: ShadowRoot, css: string): void {
  const sheet = new CSSStyleSheet();
  sheet.replaceSync(css);
  root.adoptedStyleSheets = [...root.adoptedStyleSheets, sheet];
}
