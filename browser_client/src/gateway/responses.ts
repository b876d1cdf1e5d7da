/** Reads the gateway's HTTP responses, for the dashboard and for fedbus-client. */
import { isStall } from '../objects/stalls';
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
  withDefault,
} from '../schemas/checks';
import { ROLES } from '../schemas/generated/constants';

/**
 * What the gateway reports about the caller's token: its role, and the run and the purpose (`only`) to which it is
 * limited, if any. `steers` is true if administrators may start and end runs through this gateway. `rights`
 * are the kinds of things that the token gets.
 */
export const Me = record({
  role: literal(...ROLES),
  run: optional(text()),
  only: optional(text()),
  steers: flag,
  rights: withDefault(list(text()), []),
  protocol: optional(integer(0)),
});
export type Me = Checked<typeof Me>;

/** Return whether a run of the gateway's list is unfinished. */
export const isOpen = ({ status }: { readonly status: string }): boolean =>
  ['waiting', 'labelling', 'running'].includes(status);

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

/** Send a request, and return the checked JSON of its response, which `path` names in errors. Throws GatewayError. */
export async function readResponse<T>(request: () => Promise<Response>, check: Check<T>, path: string): Promise<T> {
  let response: Response;
  let body: string;
  try {
    response = await request();
    body = await response.text();
  } catch (error) {
    throw new GatewayError(
      'unreachable',
      isStall(error) ? 'The gateway does not answer.' : 'The gateway cannot be reached.',
    );
  }
  if (!response.ok) throw errorOf(response.status, body);
  try {
    return parseJson(body, check, path);
  } catch (error) {
    if (!(error instanceof CheckError)) throw error;
    throw new GatewayError('answer', `The gateway sent an invalid response (${error.message}). Reload the page.`);
  }
}

/** Parse an error response. Its text ends with the error code in brackets. */
export function errorOf(status: number, body: string): GatewayError {
  // The gateway never sends these statuses. They come from a proxy, with a page of HTML.
  if (status === 502 || status === 504) return new GatewayError('unreachable', 'The proxy cannot reach the gateway.');
  const match = /^(.*?)\s*\[([a-z_]+)\]\s*$/s.exec(body);
  if (match === null) return new GatewayError(`status_${status}`, body.trim() || `status ${status}`);
  const [, message, code] = match;
  return new GatewayError(code!, message!);
}
