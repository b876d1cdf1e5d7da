/** Shows visitors what an error means for them. What the page's developer can do about it goes to the console. */
import { FedbusError } from '../client';
import { ERRORS, FRONT } from '../words/english';
import { h } from './dom';
import { type Host, tellDeveloper } from './host';
import { wordingFor } from './word_hints';

const WORDS = { ...FRONT, ...ERRORS };
/** Patterns for error codes, each with the key of the sentence that visitors read. The first match counts. */
const MEANINGS: readonly (readonly [RegExp, keyof typeof WORDS])[] = [
  [/unreachable|^status_5/, 'errorServer'],
  [/^(examples|labels)$/, 'errorExample'],
  [/^storage$/, 'errorStorage'],
  [/^local_network$/, 'localNetwork'],
  [/^files$/, 'reload'],
  [/^(no_run|run_refused)$/, 'errorClosed'],
  [/^engine_crashed$/, 'errorCrash'],
  [/^(engine_unavailable|model_too_large|platform)$/, 'errorDevice'],
  // The page or the server is set up wrongly, which only the page's developer can correct.
  [
    /^(token|role|options|origin_refused|host|version|later_format|mixed_content|content_policy|model_invalid|object_)/,
    'errorSetup',
  ],
];

/** An error that the visitor can correct. Its `sentence` is already translated, and is shown as it is. */
export class VisitorMistake extends FedbusError {
  constructor(
    code: string,
    readonly sentence: string,
  ) {
    super(code, sentence, '');
  }
}

/** Return any thrown value as a FedbusError. An unexpected one gets the general code `training`. */
export const asProblem = (error: unknown): FedbusError =>
  error instanceof FedbusError ? error : new FedbusError('training', String(error));

/**
 * Return a node for errors, and the function that shows one in it, followed by `more` nodes. Null clears the node. The
 * function ignores the error that is already shown, so a view may call it at each drawing.
 */
export function problemView(host: Host<never>): [HTMLElement, (error: FedbusError | null, ...more: Node[]) => void] {
  const { text } = wordingFor(host, WORDS);
  const node = h('div', 'error', { role: 'alert' });
  let shown: FedbusError | null = null;
  const show = (error: FedbusError | null, ...more: Node[]): void => {
    if (error === shown) return;
    shown = error;
    if (error === null) return node.replaceChildren();
    if (error instanceof VisitorMistake) return node.replaceChildren(error.sentence);
    const { code, message, hint } = error;
    const meaning = MEANINGS.find(([codes]) => codes.test(code))?.[1] ?? 'errorOther';
    node.replaceChildren(text(meaning, { message }), ...more);
    tellDeveloper(`${message} ${hint} [${code}]`);
  };
  return [node, show];
}
