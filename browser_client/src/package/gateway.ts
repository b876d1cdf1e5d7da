/**
 * Reads a gateway's HTTP paths. These requests contain the token, but nothing about the visitor or their device, so
 * they need no consent.
 */
import { gatewayBase } from '../gateway/address';
import { type GatewayError, isOpen, Me, readResponse } from '../gateway/responses';
import { authorizedFetch } from '../objects/requests';
import { receive } from '../objects/stalls';
import { anything, type Check, list } from '../schemas/checks';
import { PROTOCOL_VERSION } from '../schemas/generated/constants';
import { ClientInfo, Receipt, SharedModel } from '../schemas/generated/gateway';
import type { Ref } from '../schemas/generated/protocol';
import { isFullAddress, reachableUrl } from './address';
import { FedbusError } from './errors';
import { type Agreement, agreementFor, type OwnKind } from './offer';
import { onlyOf } from './only_run';
import { ManifestFiles, RunLine } from './run_line';
import type { RunSource } from './worker/messages';

/** What a page finds out about a gateway before it trains. It includes only the runs that the token may see. */
export interface Survey {
  /**
   * The unfinished runs that the page can train. Runs at sites are left out, because only the invited sites train them.
   * A run with visitors is included only if no other run is open.
   */
  readonly open: readonly RunLine[];
  /** The run that the token means: the only unfinished one, or else the only one at all. Otherwise undefined. */
  readonly only: RunLine | undefined;
  /** True if the token is for one run. */
  readonly isForOneRun: boolean;
  /** True if that run is over. */
  readonly isOver: boolean;
}

/** The manifests that this page has read, by their digests. They let it ask for consent while the gateway is down. */
const manifests = new Map<string, ManifestFiles>();

export class Gateway {
  constructor(
    readonly url: string,
    readonly token: string,
  ) {}

  /**
   * Return the gateway at the address that a page has given. Throws FedbusError if the browser could not request it.
   */
  static at(address: string | URL, token?: string): Gateway {
    if (!isFullAddress(address)) {
      throw new FedbusError('options', `the gateway's address "${address}" must begin with https:// or http://`);
    }
    const url = reachableUrl(address);
    return new Gateway(gatewayBase(url.href, url), token?.trim() ?? '');
  }

  /** Return the run's shared model. If `query` names a visitor, the response includes their standing. */
  model(run: string, query = ''): Promise<SharedModel> {
    return this.#get(`runs/${run}/model${query}`, SharedModel);
  }

  /** Return which updates a round has counted of the visitor whom `query` names. */
  receipt(run: string, round: number, query: string): Promise<Receipt> {
    return this.#get(`runs/${run}/receipts/${round}${query}`, Receipt);
  }

  /** Return the files in a model's manifest, and which of them each engine needs. */
  async files({ sha256 }: Ref): Promise<ManifestFiles> {
    if (!manifests.has(sha256)) manifests.set(sha256, await this.#get(`objects/${sha256}`, ManifestFiles));
    return manifests.get(sha256)!;
  }

  /**
   * Return what a worker needs to read a run's model, and to convert examples for it: the columns of the run's table,
   * and the means and deviations of its values. The worker validates those two, so they pass unchecked here.
   */
  async sourceOf(run: string, artifacts: Ref): Promise<RunSource> {
    const [table, scaling] = await Promise.all(
      ['schema', 'standardisation'].map((part) => this.#get(`runs/${run}/${part}`, anything)),
    );
    return { url: this.url, token: this.token, run, artifacts, dataset: { table, scaling } };
  }

  /** Return the state of the gateway. Throws FedbusError if this page cannot train for it. */
  async survey(): Promise<Survey> {
    // The first request has no token, so that a stranger's server at a mistyped address does not get it.
    const info = await this.#get('client.json', ClientInfo, /* token */ '').catch((error) =>
      this.#explainSilence(error),
    );
    if (!info.protocols.includes(PROTOCOL_VERSION)) {
      const older = Math.max(...info.protocols) < PROTOCOL_VERSION ? 'the gateway' : 'this package';
      throw new FedbusError('version', `this package cannot train for fedbus ${info.version}: upgrade ${older}`);
    }
    if (!info.origin_allowed) {
      const hint = `Create a token for it: \`fedbus token create --role train --run NAME --origin ${origin}\`.`;
      throw new FedbusError('origin_refused', `the gateway does not accept pages of ${origin}`, hint);
    }
    const { role, run } = await this.#get('me', Me);
    if (role === 'watch') throw new FedbusError('role', 'this token may watch, but not train');
    const isForOneRun = run !== null;
    return { isForOneRun, ...(await this.runs(isForOneRun)) };
  }

  /** Return the part of a survey that changes as runs begin and end. */
  async runs(isForOneRun: boolean): Promise<Pick<Survey, 'open' | 'only' | 'isOver'>> {
    const lines = await this.#get('runs', list(RunLine));
    const unfinished = lines.filter(isOpen);
    const only = onlyOf(lines);
    const open = unfinished.filter((line) => {
      if (line.is_at_sites) return false;
      // Visitors give their examples to one particular run, so it must be clear which run the token means.
      return !line.has_visitors || only !== undefined;
    });
    return { open, only, isOver: isForOneRun && lines.length > 0 && open.length === 0 };
  }

  /**
   * Return what the visitor has to agree to for these runs, or null while the terms of one are not signed yet. `own`
   * describes the visitor's own examples, if any. Throws FedbusError if the page must not train for the runs.
   */
  agreement(open: readonly RunLine[], own: OwnKind | null): Promise<Agreement | null> {
    return agreementFor(this, open, own);
  }

  #get<T>(path: string, check: Check<T>, token = this.token): Promise<T> {
    const request = () => receive((signal) => authorizedFetch(token)(this.url + path, { signal }));
    return readResponse(request, check, path).catch(({ code, message }: GatewayError) => {
      throw new FedbusError(code, message);
    });
  }

  /** Throw the most helpful error for a gateway whose first request has failed. */
  async #explainSilence({ code, message }: FedbusError): Promise<never> {
    const name = 'local-network-access' as PermissionName;
    const permission = await navigator.permissions?.query({ name }).catch(() => null);
    if (code === 'unreachable' && permission?.state === 'denied') {
      throw new FedbusError('local_network', `this page may not reach the local network, so perhaps not ${this.url}`);
    }
    // The gateway has answered, but does not accept the host name under which it was addressed.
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
