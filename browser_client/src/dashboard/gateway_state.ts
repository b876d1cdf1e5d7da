/** Keeps what the dashboard knows about its gateway, and refreshes it by polling. */
import {
  type ClientLine,
  commandResult,
  type GatewayApi,
  GatewayError,
  type Me,
  openRuns,
  REFUSAL_CODES,
} from '../gateway/api';
import { listedContents } from '../runs/contents';
import { type Checked, list, record, text } from '../schemas/checks';
import type { KINDS } from '../schemas/generated/constants';
import { type Obstacle, type RunLine, ServerStatus, type SiteState } from '../schemas/generated/gateway';
import { offerLogin } from '../tab/login';
import { isFault, NO_GATEWAY } from './obstacles';

const POLL_MS = 3_000;
/** Milliseconds until a deletion fails. The broker overwrites each message on its disk. */
const DELETION_MS = 3_600_000;

/** A kind of thing that a token may get. docs/reference/http.md has the kind of each path. */
export type Kind = (typeof KINDS)[number];

/** State of the connection to the gateway. `none` means that there is no gateway: the dashboard shows files only. */
export type GatewayLink =
  | { readonly state: 'connecting' | 'open' | 'none' }
  | { readonly state: 'refused' | 'lost'; readonly code: string; readonly problem: string };

/** The deletion of a run that this tab has requested. `uploads` are the ids of those that should go with it. */
export type Deletion =
  | { readonly state: 'deleting' }
  | { readonly state: 'deleted'; readonly said: string }
  | { readonly state: 'failed'; readonly problem: string; readonly uploads: readonly string[] };

/** The invitation of an owner of photos. Both the `link` and the `commands` for Python contain the site's token. */
const OwnerLink = record({ site: text(), link: text(), commands: text() });
export type OwnerLink = Checked<typeof OwnerLink>;
export const OwnerLinks = list(OwnerLink);

/** The lists that a poll should refresh. The others keep their last content. */
export interface WantedLists extends Readonly<Record<'runs' | 'clients' | 'sites', boolean>> {
  /** The run whose obstacles are wanted, or null for those of the newest open runs. */
  readonly diagnosed: string | null;
}

export class GatewayState {
  link: GatewayLink;
  /** This tab's token: its `role`, and the `run` to which it is limited, if any. Null until the first poll. */
  me: Me | null = null;
  /** True if the browser keeps a higher token than this tab's for new tabs. Null until that is known. */
  hasHigherLogin: boolean | null = null;
  /** Null until the gateway has sent the list. */
  runList: readonly RunLine[] | null = null;
  /** The connected clients. Only administrators get them. */
  clients: readonly ClientLine[] | null = null;
  /** The invited sites. Empty while their states are unknown. */
  sites: readonly SiteState[] = [];
  readonly deletions = new Map<string, Deletion>();
  /** The links that this tab has made, by site. They are never stored, so a reload forgets them. */
  readonly ownerLinks = new Map<string, OwnerLink>();
  /** True if a run may be missing in `runList`. The next poll then requests that list even if it is not wanted. */
  protected isRunListOld = true;
  /** When the next poll is due, by `performance.now()`. Infinity stops the polling. */
  #pollAt = 0;
  #status: ServerStatus | null = null;

  /** `api` is null in a dashboard that was opened from a file. */
  constructor(readonly api: GatewayApi | null) {
    this.link = { state: api === null ? 'none' : 'connecting' };
  }

  /** Return the gateway's time in milliseconds, because this device's clock may be wrong. */
  now = (): number => Date.now() + (this.api?.ahead ?? 0);

  /** The runs whose examples and `labels` are on the server. Any tab can train for them, or start a run like them. */
  get runsForTabs(): readonly RunLine[] {
    return (this.runList ?? []).filter((line) => listedContents(line).labels);
  }

  /**
   * The run that this tab can join as a website's visitor would, with its own examples. That is the run of its token,
   * or else the only open run. It is null unless that run has places.
   */
  get visitedRun(): string | null {
    const candidates = this.me?.run ? [this.me.run] : openRuns(this.runList ?? []);
    if (candidates.length !== 1 || !this.may('tasks')) return null;
    const line = this.runList?.find(({ run }) => run === candidates[0]);
    return line && listedContents(line).places ? line.run : null;
  }

  /** Return what keeps an open run from going on. */
  obstaclesOf(run: string): readonly Obstacle[] {
    if (this.link.state === 'lost') return [NO_GATEWAY];
    const diagnosed = this.#status?.runs.find((entry) => entry.run === run);
    return (diagnosed ?? this.#status)?.obstacles ?? [];
  }

  /** The faults of the server and of all diagnosed runs, each problem once. */
  get faults(): readonly Obstacle[] {
    if (this.#status === null) return [];
    const obstacles = [this.#status, ...this.#status.runs].flatMap((entry) => entry.obstacles);
    const byProblem = new Map(obstacles.filter(isFault).map((fault) => [fault.problem, fault]));
    return [...byProblem.values()];
  }

  /** Return whether the gateway has said that the token gets this kind of thing. Pages offer nothing else. */
  may(kind: Kind): boolean {
    return this.me?.rights.includes(kind) ?? false;
  }

  /** Return whether the gateway has said that the token does not get this kind of thing. */
  mayNot(kind: Kind): boolean {
    return this.me !== null && !this.may(kind);
  }

  /** True if this tab can start, end and delete runs, and create tokens. The gateway needs a login for that. */
  get mayManage(): boolean {
    return this.may('administration') && this.me!.steers;
  }

  /** True with an invitation for phones, which shows nothing but the pages for training. */
  get isOnlyTraining(): boolean {
    return this.me?.only === 'training';
  }

  /** True with a token for the pooled results of one run at sites. */
  get isViewer(): boolean {
    return this.me?.only === 'pooled results';
  }

  keepLinks(links: readonly OwnerLink[]): void {
    for (const link of links) this.ownerLinks.set(link.site, link);
  }

  /** Delete a run and these uploads, and keep the state of that in `deletions`. */
  async deleteRun(run: string, uploads: readonly string[]): Promise<void> {
    this.deletions.set(run, { state: 'deleting' });
    try {
      const { said } = await this.api!.post(`runs/${run}/delete`, { uploads }, commandResult, DELETION_MS);
      this.deletions.set(run, { state: 'deleted', said });
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      this.deletions.set(run, { state: 'failed', problem: error.message, uploads });
    }
    this.isRunListOld = true;
    this.pollSoon();
  }

  protected get isPollDue(): boolean {
    return this.api !== null && performance.now() >= this.#pollAt;
  }

  /** Make the next poll due at once, even after a refusal. */
  protected pollSoon(): void {
    this.#pollAt = 0;
  }

  /**
   * Request the token's role and the wanted lists. A failure is stored in `link`. `wanted` is a function, because the
   * page can change while a request is under way.
   */
  protected async poll(wanted: () => WantedLists): Promise<void> {
    const api = this.api!;
    this.#pollAt = performance.now() + POLL_MS;
    try {
      this.me = await api.me();
      this.link = { state: 'open' };
      this.hasHigherLogin ??= await offerLogin(api, this.me, localStorage);
      if (this.isRunListOld || wanted().runs) {
        this.runList = await api.runs();
        this.isRunListOld = false;
      }
      if (wanted().clients) this.clients = this.may('administration') ? await api.clients() : null;
      // Pages also work without this list, so a failure is ignored, such as that of a proxy which does not forward it.
      if (wanted().sites && this.may('administration')) this.sites = await api.sites().catch(() => []);
      if (this.may('monitoring')) await this.#pollStatus(api, wanted().diagnosed);
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      this.sites = [];
      this.#status = null;
      const refused = REFUSAL_CODES.includes(error.code);
      // Asking again with a refused token cannot help.
      if (refused) this.#pollAt = Infinity;
      this.link = { state: refused ? 'refused' : 'lost', code: error.code, problem: error.message };
    }
  }

  async #pollStatus(api: GatewayApi, run: string | null): Promise<void> {
    const path = run === null ? 'status' : `runs/${encodeURIComponent(run)}/status`;
    // This can time out while the gateway finds out that its broker is gone. That is no fault of the gateway.
    this.#status = await api.get(path, ServerStatus).catch(() => this.#status);
  }
}
