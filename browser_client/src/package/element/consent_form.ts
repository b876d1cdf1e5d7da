/**
 * The form in `<fedbus-client>` that asks a visitor for consent. It shows a few sentences, a link to the website's
 * privacy policy, and the details behind a click.
 */
import type { ConsentFacts } from '../api';
import { CONSENT_WORDS, consentOf } from '../words/consent';
import { CORRECTING } from '../words/english';
import { button, h } from './dom';
import { type Host, tellDeveloper } from './host';
import { wordingFor } from './word_hints';

const paragraph = (text: string): Node => h('p', 'text', {}, text);

/** Return a link to the attribute `policy`, if it is set. For anything but a web address, only warn in the console. */
export function policyLink({ attribute }: Host<never>, label: string): Node[] {
  const address = attribute('policy');
  if (address === undefined) return [];
  const link = h('a', 'link policy', { href: address, target: '_blank', rel: 'noopener' }, label);
  if (['https:', 'http:'].includes(link.protocol)) return [link];
  tellDeveloper('`policy` must be the address of a web page, such as "/privacy".');
  return [];
}

export class ConsentForm {
  readonly node = h('div', 'terms', { tabIndex: -1 });
  /** True after "No, thanks". It is not stored, because the visitor has not agreed to any storage. */
  isDeclined = false;
  #resolve: (agrees: boolean) => void = () => undefined;

  constructor(private readonly host: Host<never>) {}

  /** Show the form, and return whether the visitor agrees. `facts` say what the page would send, and to whom. */
  ask(facts: ConsentFacts): Promise<boolean> {
    const wording = wordingFor(this.host, { ...CORRECTING, ...CONSENT_WORDS });
    const { text } = wording;
    const consent = consentOf(facts, this.host.attribute('owner') ?? location.hostname, wording);
    const details = h(
      'details',
      'details',
      {},
      h('summary', '', {}, text('details')),
      paragraph(consent.sendsTo),
      h('ul', '', {}, ...consent.sends.map((item) => h('li', '', {}, item))),
      ...consent.unprotected.map(paragraph),
      paragraph(consent.keeps),
    );
    const summary = h('p', 'text consent', {}, consent.summary, ' ', ...policyLink(this.host, text('policy')));
    const agree = button(text('agree'), () => this.decide(true), 'primary agree');
    const decline = button(text('decline'), () => this.#decline(), 'decline');
    this.node.replaceChildren(
      h('strong', '', {}, text('consentTitle')),
      h('div', 'offer', {}, summary, details),
      h('div', 'buttons', {}, agree, decline),
    );
    this.node.focus();
    return new Promise((resolve) => (this.#resolve = resolve));
  }

  #decline(): void {
    this.isDeclined = true;
    this.decide(false);
  }

  get isOpen(): boolean {
    return this.node.hasChildNodes();
  }

  /** Close the form, if it is open, and resolve the pending `ask` with this decision. */
  decide(agrees: boolean): void {
    this.node.replaceChildren();
    this.#resolve(agrees);
  }
}
