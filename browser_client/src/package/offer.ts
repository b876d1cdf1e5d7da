/** Asks a gateway what it offers this page, and turns the answer into words and demands. It sends nothing else. */
import { type GatewayError, isOpen, Me, readAnswer } from '../gateway/answers';
import { authorizedFetch } from '../objects/requests';
import { type Offer as RunOffer, offerOf, readStatement } from '../privacy/offer';
import { NO_DEMANDS, type Policy, type Terms, whyRefused, whyTooWeak } from '../privacy/policy';
import { explain } from '../privacy/wording';
import {
  anything,
  type Check,
  type Checked,
  flag,
  list,
  named,
  optional,
  record,
  text,
  withDefault,
} from '../schemas/checks';
import { PROTOCOL_VERSION, STEP } from '../schemas/generated/constants';
import { ClientInfo, Receipt, SharedModel } from '../schemas/generated/gateway';
import { Ref, SignedStatement } from '../schemas/generated/protocol';
import { gatewayBase } from '../tab/settings';
import { isFullAddress, reachableUrl } from './address';
import type { Offer } from './api';
import { FedbusError } from './errors';
import { onlyOf } from './only_run';
import type { RunSource } from './worker/messages';

/** Milliseconds for a request. The browser may first ask the visitor for access to the local network. */
const TIMEOUT_MS = 30_000;
/** A page's token is public, and it opens the run's models and events. */
const OTHER_VISITORS =
  'Other visitors can download the model, and read when your device trained. Unless the run is protected, they also see on how many examples.';
/** The fields of a run in the gateway's list that a client needs. */
const RunLine = record({
  run: text(),
  status: text(),
  helpers: optional(named(optional(SignedStatement))),
  artifacts: optional(Ref),
  is_at_sites: optional(flag),
  has_visitors: optional(flag),
  has_class_sums: optional(flag),
  started_at: withDefault(text(), ''),
});
export type RunLine = Checked<typeof RunLine>;
/** The part of a manifest that gives the size of the download. */
const ManifestFiles = record({ files: named(optional(Ref)), engines: withDefault(named(list(text())), {}) });

/** The state of a gateway, as far as a token opens it. */
export interface Survey {
  readonly info: ClientInfo;
  /** The runs that the page can train. One with visitors must be the only open run. */
  readonly open: readonly RunLine[];
  /** The only open run, or else the only run. */
  readonly only: RunLine | undefined;
  /** True if the token is for one run. */
  readonly isForOneRun: boolean;
  /** True if that run is over. */
  readonly isOver: boolean;
}

/** What the visitor agrees to. */
export interface Agreement {
  readonly offer: Offer;
  readonly policy: Policy;
  /** The visitor's own examples, if the offer mentions them: what they are, and the run and terms that may use them. */
  readonly own: (OwnKind & { readonly terms: Terms | null }) | null;
}

export interface OwnKind {
  readonly run: string;
  /** Such as `images`. */
  readonly noun: string;
}

export class Gateway {
  constructor(
    readonly url: string,
    readonly token: string,
  ) {}

  /** Return the gateway at a page's address. Throws FedbusError if the page cannot reach it. */
  static at(address: string | URL, token?: string): Gateway {
    if (!isFullAddress(address)) {
      throw new FedbusError('options', `the gateway's address "${address}" must begin with https:// or http://`);
    }
    const url = reachableUrl(address);
    return new Gateway(gatewayBase(url.href, url), token?.trim() ?? '');
  }

  model(run: string): Promise<SharedModel> {
    return this.#get(`runs/${run}/model`, SharedModel);
  }

  receipt(run: string, round: number): Promise<Receipt> {
    return this.#get(`runs/${run}/receipts/${round}`, Receipt);
  }

  /** Return what a worker needs to read a run's model, and to convert examples for it. */
  async sourceOf(run: string, artifacts: Ref): Promise<RunSource> {
    const [table, scaling] = await Promise.all(
      ['schema', 'standardisation'].map((part) => this.#get(`runs/${run}/${part}`, anything)),
    );
    return { url: this.url, token: this.token, run, artifacts, dataset: { table, scaling } };
  }

  /** Return the state of the gateway. Throws FedbusError if this page cannot train for it. */
  async survey(): Promise<Survey> {
    // Whatever answers at a wrong address does not get the token.
    const info = await this.#get('client.json', ClientInfo, '').catch((error) => this.#explainSilence(error));
    if (!info.protocols.includes(PROTOCOL_VERSION)) {
      throw new FedbusError('version', `this package cannot train for fedbus ${info.version}`);
    }
    if (!info.origin_allowed) {
      const hint = `Create a token for it: \`fedbus token create --role train --run NAME --origin ${origin}\`.`;
      throw new FedbusError('origin_refused', `the gateway does not accept pages of ${origin}`, hint);
    }
    const { role, run } = await this.#get('me', Me);
    if (role === 'watch') throw new FedbusError('role', 'this token may watch, but not train');
    return { info, isForOneRun: run !== null, ...(await this.runs(run !== null)) };
  }

  async runs(isForOneRun: boolean): Promise<Pick<Survey, 'open' | 'only' | 'isOver'>> {
    const lines = await this.#get('runs', list(RunLine));
    const unfinished = lines.filter(isOpen);
    const only = onlyOf(lines);
    const open = unfinished.filter((line) => !line.is_at_sites && !(line.has_visitors && !only));
    return { open, only, isOver: isForOneRun && lines.length > 0 && open.length === 0 };
  }

  /**
   * Return what the visitor has to agree to, or null while a run waits for its helpers. `own` names the visitor's own
   * examples and their run, if they have any. Throws FedbusError if the page must not train for the runs.
   *
   * The statements of helpers are not verified here, because that needs more code than a page should load before
   * consent. The worker verifies those of each task, and refuses any that are weaker than the agreement.
   */
  async agreement(open: readonly RunLine[], own: OwnKind | null): Promise<Agreement | null> {
    const offers = open.map((line) => offerOf(line, readStatement));
    if (offers.some(({ state }) => state === 'awaiting')) return null;
    const terms = offers.map((offer, at) => termsOrThrow(offer, open[at]!, open[at]!.run === own?.run));
    const policy = policyFor(terms);
    const wordings = (open.length > 0 ? offers : [{ state: 'no run' } as const]).map((offer, at) =>
      explain(offer, policy, own !== null && open[at]?.run === own.run ? own.noun : null),
    );
    const all = (part: 'summary' | 'sent' | 'unprotected'): string[] => [...new Set(wordings.flatMap((w) => w[part]))];
    const downloads = await this.#downloads(open);
    const intro = `This page can use your device to train a model for ${new URL(this.url).host}.`;
    const sends = open.length > 0 ? all('sent') : explain({ state: 'open', terms: null }, policy, null).sent;
    const runs = open.map(({ run }) => run);
    const text = [intro, ...all('summary'), ...(own ? [OTHER_VISITORS] : []), downloads].join(' ');
    const unprotected = [...all('unprotected'), OTHER_VISITORS];
    const offer = { gateway: this.url, runs, downloads, sends, unprotected, text };
    const ownTerms = terms[runs.indexOf(own?.run ?? '')];
    return { offer, policy, own: ownTerms === undefined ? null : { run: own!.run, noun: own!.noun, terms: ownTerms } };
  }

  async #downloads(open: readonly RunLine[]): Promise<string> {
    const sizes = open.map(async ({ artifacts, run }) => {
      if (artifacts === null) return 0;
      const { files, engines } = await this.#get(`objects/${artifacts.sha256}`, ManifestFiles);
      if (engines[STEP] === undefined && open.length === 1) {
        const hint = 'Its operator must build the artifacts again.';
        throw new FedbusError('engine_unavailable', `only the gateway's own page can train the model of ${run}`, hint);
      }
      return [...(engines[STEP] ?? []), 'trainable'].reduce((sum, role) => sum + (files[role]?.size ?? 0), 0);
    });
    const bytes = (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
    const size = bytes > 0 ? ` (${bytes < 1e6 ? 'less than 1' : Math.round(bytes / 1e6)} MB)` : '';
    const more = open[0]?.has_visitors ? 'what it learns in each round' : 'the examples of each task';
    return `It downloads a training engine (4 to 11 MB), the model${size}, and ${more}.`;
  }

  #get<T>(path: string, check: Check<T>, token = this.token): Promise<T> {
    const request = () => authorizedFetch(token)(this.url + path, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    return readAnswer(request, check, path).catch(({ code, message }: GatewayError) => {
      throw new FedbusError(code, message);
    });
  }

  async #explainSilence({ code, message }: FedbusError): Promise<never> {
    const name = 'local-network-access' as PermissionName;
    const permission = await navigator.permissions?.query({ name }).catch(() => null);
    if (code === 'unreachable' && permission?.state === 'denied') {
      throw new FedbusError('local_network', `this page may not reach the local network, so perhaps not ${this.url}`);
    }
    if (code === 'host') throw new FedbusError(code, message, 'Or give the IP address of the gateway.');
    throw new FedbusError('unreachable', `no gateway that serves client.js answers at ${this.url}`);
  }
}

/** Return the run that a token means. Throws FedbusError if there is none, or several. */
export function onlyRun({ only, isForOneRun }: Survey): RunLine {
  if (only) return only;
  throw isForOneRun
    ? new FedbusError('no_run', "the token's run does not exist")
    : new FedbusError('token', 'this needs a token for one run');
}

function termsOrThrow(offer: RunOffer, line: RunLine, isOwn: boolean): Terms | null {
  const { run } = line;
  const sendsClassSums = Boolean(line.has_visitors && line.has_class_sums);
  const terms = offer.state === 'open' ? offer.terms : null;
  const reason =
    offer.state === 'invalid'
      ? offer.reason
      : (whyRefused(terms, { ...NO_DEMANDS, isSecure: isSecureContext }) ??
        (isOwn && terms ? whyTooWeak(terms, sendsClassSums) : null));
  if (reason === null) return terms;
  throw new FedbusError(
    'run_refused',
    `the page does not train for ${run}, because ${reason}`,
    "Tell the run's operator.",
  );
}

/** Return the policy that refuses every later run with less protection than all of these have. */
function policyFor(runs: readonly (Terms | null)[]): Policy {
  const policy = { ...NO_DEMANDS, isSecure: isSecureContext };
  const terms = runs.flatMap((each) => each ?? []);
  if (terms.length === 0 || terms.length < runs.length) return policy;
  const inAll = terms[0]!.helpers.filter(({ key }) => terms.every(({ helpers }) => helpers.some((h) => h.key === key)));
  return {
    ...policy,
    requiresProtection: true,
    pins: new Map(inAll.map(({ name, key }) => [name, key])),
    minNoise: Math.min(...terms.map(({ noise }) => noise)),
    minUsers: Math.min(...terms.map(({ min_users }) => min_users)),
  };
}
