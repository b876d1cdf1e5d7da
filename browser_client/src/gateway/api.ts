/** The gateway's HTTP API: the token's role, the lists of runs and clients, and operator commands. */
import { authorizedFetch } from '../objects/requests';
import {
  type Check,
  type Checked,
  CheckError,
  flag,
  integer,
  list,
  literal,
  optional,
  parseJson,
  record,
  text,
} from '../schemas/checks';
import { ROLES } from '../schemas/generated/constants';
import { RunLine } from '../schemas/generated/gateway';

/** Milliseconds until a query fails, so that the page soon shows that the gateway does not respond. */
const QUERY_TIMEOUT_MS = 5_000;
/** Milliseconds until a command fails. Starting a run takes long if the gateway has to store the run's data first. */
const COMMAND_TIMEOUT_MS = 120_000;

/**
 * The role of the token, and the only run that it opens, if any. `steers` is true if administrators may start and end
 * runs through this gateway.
 */
const me = record({ role: literal(...ROLES), run: optional(text()), steers: flag });
export type Me = Checked<typeof me>;

const OPEN: readonly RunLine['status'][] = ['waiting', 'labelling', 'running'];

/** Return the names of the unfinished runs, oldest first. */
export const openRuns = (lines: readonly RunLine[]): readonly string[] =>
  lines.filter(({ status }) => OPEN.includes(status)).map(({ run }) => run);

/** A connected client. `leases` is the number of unfinished tasks that it holds. */
const clientLine = record({ client: text(), engine: text(), leases: integer(0) });
export type ClientLine = Checked<typeof clientLine>;

/** A failed request. `code` is the gateway's error code, or `unreachable` if there was no response. */
export class GatewayError extends Error {
  override readonly name = 'GatewayError';
  constructor(
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

/** Error codes for denied access. Do not retry: after many wrong tokens, the gateway may reject valid ones, too. */
export const REFUSED = ['token', 'role', 'too_many_failures'];

export class GatewayApi {
  readonly fetchFrom: typeof fetch;
  /** Milliseconds by which the gateway's clock is ahead of this device's clock. */
  ahead = 0;

  /** `base` is the gateway's URL. It ends in a slash. */
  constructor(
    readonly base: string,
    readonly token: string,
    private readonly queryMs = QUERY_TIMEOUT_MS,
  ) {
    this.fetchFrom = authorizedFetch(token);
  }

  me = (): Promise<Me> => this.#request('me', me);
  runs = (): Promise<readonly RunLine[]> => this.#request('runs', list(RunLine));
  clients = (): Promise<readonly ClientLine[]> => this.#request('clients', list(clientLine));

  get = <T>(path: string, check: Check<T>): Promise<T> => this.#request(path, check);

  /** Request a result that the gateway has to compute first. */
  compute = <T>(path: string, check: Check<T>): Promise<T> => this.#request(path, check, {}, COMMAND_TIMEOUT_MS);

  /** Send a command and return the gateway's response. */
  order<T>(path: string, body: unknown, check: Check<T>): Promise<T> {
    const headers = { 'content-type': 'application/json' };
    return this.#request(path, check, { method: 'POST', body: JSON.stringify(body), headers }, COMMAND_TIMEOUT_MS);
  }

  /** Send bytes and return the gateway's response. */
  upload<T>(path: string, body: ArrayBuffer, check: Check<T>): Promise<T> {
    const headers = { 'content-type': 'application/octet-stream' };
    return this.#request(path, check, { method: 'POST', body, headers }, COMMAND_TIMEOUT_MS);
  }

  async #request<T>(path: string, check: Check<T>, init: RequestInit = {}, timeoutMs = this.queryMs): Promise<T> {
    let response: Response;
    let body: string;
    try {
      response = await this.fetchFrom(new URL(path, this.base), { ...init, signal: AbortSignal.timeout(timeoutMs) });
      body = await response.text();
    } catch (error) {
      const isTimeout = error instanceof DOMException && error.name === 'TimeoutError';
      throw new GatewayError(
        'unreachable',
        isTimeout ? 'The gateway does not answer.' : 'The gateway cannot be reached.',
      );
    }
    const date = response.headers.get('date');
    // The header lacks fractions of a second, which are half a second on average.
    if (date !== null) this.ahead = Date.parse(date) + 500 - Date.now();
    if (!response.ok) throw errorOf(response.status, body);
    try {
      return parseJson(body, check, path);
    } catch (error) {
      if (!(error instanceof CheckError)) throw error;
      throw new GatewayError('answer', `The gateway sent an invalid response (${error.message}). Reload the page.`);
    }
  }
}

/** Parse an error response. Its text ends with the error code in brackets. */
function errorOf(status: number, body: string): GatewayError {
  // The gateway never sends these statuses. They come from a proxy, with a page of HTML.
  if (status === 502 || status === 504) return new GatewayError('unreachable', 'The proxy cannot reach the gateway.');
  if (status === 413) {
    const message = 'The proxy refuses requests of this size. Its operator must allow 4 MiB (docs/deployment.md).';
    return new GatewayError('status_413', message);
  }
  const match = /^(.*?)\s*\[([a-z_]+)\]\s*$/s.exec(body);
  return match === null
    ? new GatewayError(`status_${status}`, body.trim() || `status ${status}`)
    : new GatewayError(match[2]!, match[1]!);
}
