/** The errors of fedbus-client, each with advice. The package's README describes the codes. */

const NEW_TOKEN = "The gateway's operator makes one with `fedbus token create --role train --run NAME`.";
const RETRY_HINT = 'Check the connection, and try again.';
/** The default advice for each code. The worker sends the hints for its own errors, to keep the page's script small. */
const HINTS: Readonly<Record<string, string>> = {
  closed: 'Load the model again.',
  content_policy: 'Allow the sources in the README of fedbus-client.',
  engine_crashed: 'Try again in a new tab, or with a smaller model.',
  files:
    "Try again. Or put the package's files beside client.js, or name their folder in `env.files`. Vite needs `optimizeDeps`.",
  local_network: "Allow the local network in the site's settings of the browser.",
  mixed_content: 'Serve it over HTTPS too.',
  no_run: 'Try again when the operator has started it.',
  options: 'The README of fedbus-client lists the options.',
  platform: 'Call it in a web page. Elsewhere, use `fedbus client --native 1`.',
  role: NEW_TOKEN,
  token: NEW_TOKEN,
  unreachable: "Check the gateway's address, and that it runs.",
  version: 'Take client.js or the package from this gateway.',
};

/** Every failure of the package. `code` is stable, `message` says what happened, and `hint` what to do. */
export class FedbusError extends Error {
  override readonly name = 'FedbusError';

  /**
   * Let `instanceof` compare by name. The script that first shows `<fedbus-client>` is bundled separately, so its
   * errors come from another copy of this class. Subclasses keep the usual check.
   *
   * @internal
   */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (this !== FedbusError) return super[Symbol.hasInstance](value);
    return value instanceof Error && value.name === 'FedbusError';
  }

  constructor(
    readonly code: string,
    message: string,
    readonly hint: string = HINTS[code] ?? RETRY_HINT,
  ) {
    // Only a plain word gets a capital letter. An address or the name of a file does not.
    const capitalised = message.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase());
    const sentence = capitalised.replace(/[^.]$/, '$&.');
    // The console shows the stack, which begins with the text given to `super`. So that text includes hint and code,
    // and `message` is then reset to the sentence alone.
    super(`${sentence} ${hint} [${code}]`);
    this.message = sentence;
  }
}
