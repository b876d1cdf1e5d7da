/**
 * Sends a site's HTTP requests, and separates the gateway's responses from those of a proxy or a hotspot.
 *
 * A request throws Refusal if the gateway does not serve this tab, and GatewayError if it refuses only this request.
 * After `isOutage`, another attempt may succeed.
 */
import { errorOf, GatewayError } from '../../gateway/responses';
import { authorizedFetch, isWebPage } from '../../objects/requests';
import { receive, within } from '../../objects/stalls';
import { ObjectError } from '../../objects/store';
import { toBase64Url } from '../../schemas/bytes';
import { PROTOCOL_VERSION } from '../../schemas/generated/constants';
import { TOKEN_ENDS } from '../../schemas/generated/events';
import { pauseAfter } from './changes';
import { Refusal } from './state';

/** Milliseconds without data after which a connection counts as lost. The gateway can take 30 s to answer. */
export const SILENCE_MS = 45_000;
const DEVICE_KEY = 'fedbus.site.device';
/** HTTP statuses of a message that comes at the wrong time, and of one about a run that is over. */
export const CONFLICT = 409;
const GONE = 410;
const OUTAGE = 'unreachable';

export interface Access {
  /** The gateway's URL, which ends in a slash. */
  readonly gateway: string;
  readonly token: string;
  /** Tells this tab from others with the same token. By default, it is random, and outlasts a reload. */
  readonly device?: string;
}

export const randomId = (): string => toBase64Url(crypto.getRandomValues(new Uint8Array(12)));

/** Return the same ID after a reload, so that the gateway does not take the new page for a second device. */
function storedDevice(): string {
  try {
    const device = sessionStorage.getItem(DEVICE_KEY) ?? randomId();
    sessionStorage.setItem(DEVICE_KEY, device);
    return device;
  } catch {
    // A reloaded page then waits a few seconds, until the gateway misses the old one.
    return randomId();
  }
}

export const outage = (): GatewayError => new GatewayError(OUTAGE, 'The coordinator cannot be reached.');

export function isOutage(error: unknown): boolean {
  if (error instanceof ObjectError) return error.code === 'object_unreachable';
  return error instanceof GatewayError && error.code === OUTAGE;
}

/** Return what an error code of the gateway means for the whole tab, or null if it concerns one message. */
export function refusalOf(code: string, reason: string): Refusal | null {
  switch (code) {
    case 'token':
      return new Refusal('token', `${whyInvalid(reason)} Ask the coordinator for a new link.`);
    case 'too_many_failures':
      return new Refusal('token', 'Too many invalid links were tried from here. Wait a minute, and reload this page.');
    case 'role':
    case 'one_run':
      return new Refusal('role', 'This link is not one for an owner of photos. Ask the coordinator for your own link.');
    case 'version':
      return new Refusal('version', 'The coordinator now has another version of fedbus. Reload this page.');
    case 'site_taken':
    case 'replaced':
      return new Refusal(
        'elsewhere',
        'This link is in use on another device or in another browser. Close it there, and reload this page. ' +
          'If that is not you, ask the coordinator for a new link.',
      );
    default:
      return null;
  }
}

/** The gateway has one code for all three causes. */
function whyInvalid(reason: string): string {
  if (reason.includes(TOKEN_ENDS.expired)) return 'This link has expired.';
  if (reason.includes(TOKEN_ENDS.revoked)) return 'The coordinator has revoked this link.';
  return 'This link is not valid. It may be incomplete.';
}

/** The gateway refuses a message. */
export class DeniedError extends GatewayError {
  constructor(
    readonly status: number,
    { code, message }: GatewayError,
  ) {
    super(code, message);
  }
}

export class Requests {
  readonly device: string;
  readonly fetchFrom: typeof fetch;

  constructor(readonly access: Access) {
    this.device = access.device ?? storedDevice();
    this.fetchFrom = authorizedFetch(access.token);
  }

  /** Return a successful response with an unread body. */
  async open(path: string, query: Readonly<Record<string, string>>, signal: AbortSignal): Promise<Response> {
    const request = this.fetchFrom(this.#urlOf(path, query), { signal, cache: 'no-store' });
    return checked(within(SILENCE_MS, request));
  }

  /** Return the body of a response. With a `body`, the request is a POST of that JSON. */
  async text(path: string, query: Readonly<Record<string, string>>, signal: AbortSignal, body?: string) {
    const post = body === undefined ? {} : { method: 'POST', body, headers: { 'content-type': 'application/json' } };
    const send = (stalled: AbortSignal): Promise<Response> =>
      this.fetchFrom(this.#urlOf(path, query), {
        ...post,
        cache: 'no-store',
        signal: AbortSignal.any([signal, stalled]),
      });
    const response = await checked(receive(send, { silenceMs: SILENCE_MS }));
    return response.text();
  }

  #urlOf(path: string, query: Readonly<Record<string, string>>): URL {
    const url = new URL(path, this.access.gateway);
    url.search = String(new URLSearchParams({ ...query, protocol: String(PROTOCOL_VERSION), process: this.device }));
    return url;
  }
}

async function checked(request: Promise<Response>): Promise<Response> {
  const response = await request.catch(() => null);
  if (response === null || isWebPage(response) || response.redirected || response.status >= 500) throw outage();
  if (response.ok) return response;
  const body = await within(SILENCE_MS, response.text()).catch(() => null);
  if (body === null) throw outage();
  const error = errorOf(response.status, body);
  // Any other response without a code comes from a proxy, or from a busy gateway.
  if (error.code.startsWith('status_') && response.status !== GONE) throw outage();
  throw refusalOf(error.code, error.message) ?? new DeniedError(response.status, error);
}

/** Repeat a request that only reads, until it is answered or the signal aborts. */
export async function patiently<T>(request: () => Promise<T>, signal: AbortSignal, onOutage?: () => void): Promise<T> {
  for (let attempt = 0; ; attempt++) {
    signal.throwIfAborted();
    try {
      return await request();
    } catch (error) {
      // The gateway itself refuses such a request only for its token or its run. It may also be busy.
      const isPassing = isOutage(error) || (error instanceof DeniedError && error.code !== 'run_unknown');
      if (!isPassing) throw error;
    }
    signal.throwIfAborted();
    onOutage?.();
    await pauseAfter(attempt, signal);
  }
}
