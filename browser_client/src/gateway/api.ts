/** The gateway's HTTP API: the token's role, the lists of runs and clients, and operator commands. */
import { authorizedFetch } from '../objects/requests';
import { receive } from '../objects/stalls';
import { anything, type Check, type Checked, integer, list, record, text } from '../schemas/checks';
import { RunLine, SiteState } from '../schemas/generated/gateway';
import { GatewayError, isOpen, Me, readResponse } from './responses';

export { GatewayError, type Me } from './responses';

/** Milliseconds of silence until a query fails, so that the page soon shows that the gateway does not respond. */
const QUERY_TIMEOUT_MS = 5_000;
/** Milliseconds until a command fails. Starting a run takes long if the gateway has to store the run's data first. */
const COMMAND_TIMEOUT_MS = 120_000;
/** Milliseconds until a download fails. A model can have hundreds of megabytes. */
const FILE_TIMEOUT_MS = 3_600_000;
/**
 * The message for status 413. Only a reverse proxy sends this status, with a page of HTML that is unfit for display.
 */
const TOO_LARGE =
  'The proxy refuses requests of this size. Its operator must allow 4 MiB (docs/operate/deployment.md on the gateway).';

/** Return the names of the unfinished runs, oldest first. */
export const openRuns = (lines: readonly RunLine[]): readonly string[] => lines.filter(isOpen).map(({ run }) => run);

/** A connected client. `leases` is the number of unfinished tasks that it holds. */
const clientLine = record({ client: text(), engine: text(), leases: integer(0) });
export type ClientLine = Checked<typeof clientLine>;

/** The gateway confirms a command with a sentence to show. */
export const commandResult = record({ said: text() });

/** Error codes for denied access. Do not retry: after many wrong tokens, the gateway may reject valid ones, too. */
export const REFUSAL_CODES = ['token', 'role', 'too_many_failures'];

/** Sends requests with a token. A `check` validates the JSON of a response, and failures throw GatewayError. */
export class GatewayApi {
  readonly fetchFrom: typeof fetch;
  /** Milliseconds by which the gateway's clock is ahead of this device's clock. */
  ahead = 0;

  /** `base` is the gateway's URL. It ends in a slash. */
  constructor(
    readonly base: string,
    readonly token: string,
  ) {
    this.fetchFrom = authorizedFetch(token);
  }

  /** Describe the token: its role, and the run to which it is limited, if any. */
  me = (): Promise<Me> => this.#request('me', Me);
  runs = (): Promise<readonly RunLine[]> => this.#request('runs', list(RunLine));
  sites = (): Promise<readonly SiteState[]> => this.#request('sites', list(SiteState));
  clients = (): Promise<readonly ClientLine[]> => this.#request('clients', list(clientLine));

  get = <T>(path: string, check: Check<T>): Promise<T> => this.#request(path, check);

  /** Request a result that the gateway has to compute first. */
  compute = <T>(path: string, check: Check<T>): Promise<T> => this.#request(path, check, {}, COMMAND_TIMEOUT_MS);

  /** Download a file. A link could not send the token. */
  async file(path: string): Promise<Blob> {
    const lost = (): never => {
      throw new GatewayError('unreachable', 'The download failed. Check that the gateway still runs.');
    };
    const signal = AbortSignal.timeout(FILE_TIMEOUT_MS);
    const response = await this.fetchFrom(new URL(path, this.base), { signal }).catch(lost);
    // For an error status, `readResponse` throws a GatewayError with the reason from the response's body.
    if (!response.ok) await readResponse(async () => response, anything, path);
    return response.blob().catch(lost);
  }

  /** Send a command and return the gateway's response. */
  post<T>(path: string, body: unknown, check: Check<T>, timeoutMs = COMMAND_TIMEOUT_MS): Promise<T> {
    const headers = { 'content-type': 'application/json' };
    return this.#request(path, check, { method: 'POST', body: JSON.stringify(body), headers }, timeoutMs);
  }

  /** Send bytes and return the gateway's response. */
  upload<T>(path: string, body: ArrayBuffer, check: Check<T>, type = 'application/octet-stream'): Promise<T> {
    const headers = { 'content-type': type };
    return this.#request(path, check, { method: 'POST', body, headers }, COMMAND_TIMEOUT_MS);
  }

  /** Send a request and return its checked JSON. Each response also updates `ahead` from its Date header. */
  #request<T>(path: string, check: Check<T>, init: RequestInit = {}, timeoutMs = QUERY_TIMEOUT_MS): Promise<T> {
    const request = async (): Promise<Response> => {
      const send = (signal: AbortSignal) => this.fetchFrom(new URL(path, this.base), { ...init, signal });
      const response = await receive(send, { silenceMs: timeoutMs });
      const date = response.headers.get('date');
      // The header lacks fractions of a second, which are half a second on average.
      if (date !== null) this.ahead = Date.parse(date) + 500 - Date.now();
      return response.status === 413 ? new Response(TOO_LARGE, { status: 413 }) : response;
    };
    return readResponse(request, check, path);
  }
}
