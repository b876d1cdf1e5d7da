/** Reads `GET /site/runs`: the site's name, which follows from its token, and the open runs that name it. */
import { sha256Hex } from '../../objects/digest';
import { type Checked, CheckError, integer, list, parseJson, record, text, withDefault } from '../../schemas/checks';
import { NAME, PROTOCOL_VERSION } from '../../schemas/generated/constants';
import { pause } from './changes';
import { type Access, outage, patiently, refusalOf, Requests } from './requests';
import { Refusal } from './state';

/** A new token takes a moment to reach the gateway, so its first refusal is not final. */
const NEW_TOKEN_MS = 2_000;
/** Prevents a busy loop if something answers a long poll at once. */
const BETWEEN_POLLS_MS = 250;

const SiteRuns = record({ site: text(NAME), runs: list(text(NAME)), protocol: withDefault(integer(0), 0) });
type SiteRuns = Checked<typeof SiteRuns>;

/** Return the name of the link's site. This waits through outages. Throws Refusal. */
export async function findSite(
  access: Access,
  onOffline?: () => void,
  signal = new AbortController().signal,
): Promise<string> {
  const runs = new RunList(new Requests(access), signal, onOffline);
  try {
    return (await runs.next()).site;
  } catch (error) {
    if (!(error instanceof Refusal && error.kind === 'token')) throw error;
  }
  await pause(NEW_TOKEN_MS, signal);
  return (await runs.next()).site;
}

export class RunList {
  /** The digest of the last list, for which the gateway waits until there is another. */
  #known = '';

  constructor(
    private readonly requests: Requests,
    private readonly signal: AbortSignal,
    private readonly onOutage?: () => void,
  ) {}

  /** Return the list, oldest run first: at once, and later after a change or some seconds. Throws Refusal. */
  async next(): Promise<SiteRuns> {
    if (this.#known !== '') await pause(BETWEEN_POLLS_MS, this.signal);
    return patiently(() => this.#request(), this.signal, this.onOutage);
  }

  async #request(): Promise<SiteRuns> {
    const query = this.#known === '' ? {} : { known: this.#known };
    // After a failure, the next response comes at once, and shows that the gateway is back.
    this.#known = '';
    const body = await this.requests.text('site/runs', query, this.signal);
    const listed = parsed(body);
    if (listed.protocol !== PROTOCOL_VERSION) throw refusalOf('version', '');
    this.#known = await sha256Hex(new TextEncoder().encode(body));
    return listed;
  }
}

function parsed(body: string): SiteRuns {
  try {
    return parseJson(body, SiteRuns, 'runs');
  } catch (error) {
    throw error instanceof CheckError ? outage() : error;
  }
}
