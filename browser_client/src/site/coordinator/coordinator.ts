/** The tab's side of a site's protocol: it chooses the run to follow, and gives the page a state to draw. */
import { ObjectStore } from '../../objects/store';
import { CheckError } from '../../schemas/checks';
import { messageOf } from '../../training/engine';
import { SiteProblem } from '../core';
import { Changes } from './changes';
import { readFeed } from './feed';
import { FollowedRun, type Tab } from './followed_run';
import type { Learner, Photos } from './learner';
import { logOf, Memory, type Store } from './memory';
import { Outbox } from './outbox';
import { type Access, DeniedError, isOutage, patiently, Requests } from './requests';
import type { RunEvents } from './run_events';
import type { SentEntry } from './sent_log';
import { RunList } from './site_runs';
import { type CoordinatorState, FIRST_STATE, Refusal, type Study } from './state';
import { readStudy } from './study';
import { TaskSocket } from './task_socket';

const LAST_STUDY = 'study';
/** The log's key for messages that belong to no run. */
const NO_RUN = '';
const NO_RUN_YET = 'The coordinator has not asked for anything yet. This page goes on by itself once that happens.';
const NO_TEACHER = 'it needs other data than unlabelled photos, and so a site that runs Python';

export interface CoordinatorOptions extends Access {
  readonly site: string;
  readonly record: Store;
  readonly learner: Learner;
  readonly onChange: (state: CoordinatorState) => void;
}

/** The owner's actions resolve once they are stored, and reject if that fails. The state shows what follows. */
export class Coordinator {
  state = FIRST_STATE;
  /** Downloads with the site's token, without a cache. */
  readonly objects: ObjectStore;
  readonly #closed = new AbortController();
  readonly #tab: Tab;
  #own: Pick<CoordinatorState, 'connection' | 'refusal' | 'noStudy' | 'problem'> = FIRST_STATE;
  #photos: Photos | null = null;
  #run: FollowedRun | null = null;
  /** Why a tab cannot take part in a run, by the ID of its start. */
  readonly #unfit = new Map<string, string>();

  constructor(private readonly options: CoordinatorOptions) {
    const { gateway, site, record, learner } = options;
    const requests = new Requests(options);
    const onChange = (): void => this.#publish();
    const onError = (error: unknown): void => this.#fail(error);
    const log = (to: string, message: object) => logOf(record, this.#run?.study.id ?? NO_RUN)(to, message);
    this.objects = new ObjectStore(new URL('objects/', gateway).href, null, undefined, requests.fetchFrom);
    this.#tab = {
      requests,
      outbox: new Outbox(requests, this.#closed.signal),
      socket: new TaskSocket({ requests, site, log, onChange, onError }),
      objects: this.objects,
      learner,
      record,
      changes: new Changes(),
      photos: () => this.#photos,
      onChange,
      onRefusal: onError,
    };
  }

  start(): void {
    this.#serve().catch((error: unknown) => this.#fail(error));
  }

  /** Disconnect. Nothing leaves after this. */
  close(): void {
    this.#closed.abort();
    this.#run?.stop();
    this.#tab.socket.stop();
  }

  /** Call this once the study's photos are loaded, and after each change of them or of their labels. */
  photosAre(photos: Photos): void {
    this.#photos = photos;
    this.#publish();
  }

  /** Approve the study. From then on, each round gets the latest labels while the tab is open. */
  approve = async (): Promise<void> => this.#followed.approve();

  /** Get the present labels into a model. This outlasts a reload and an outage. It needs the approval. */
  send = async (): Promise<void> => {
    this.#own = { ...this.#own, problem: '' };
    await this.#followed.send();
  };

  /** End the approval and any upload at once. The next model is made without the site's sums. */
  withdraw = async (): Promise<void> => this.#followed.withdraw();

  /** Record the owner's statement that the photos here are other ones than those behind the site's earlier sums. */
  declareOtherPhotos = async (): Promise<void> => this.#followed.declareOtherPhotos();

  /** Return what was sent for the study, oldest first. `inWords` describes an entry. */
  sent(): Promise<SentEntry[]> {
    return this.options.record.run<object, SentEntry>(this.#run?.study.id ?? NO_RUN).sent();
  }

  get #followed(): FollowedRun {
    if (this.#run === null) throw new Error(NO_RUN_YET);
    return this.#run;
  }

  async #serve(): Promise<void> {
    const { signal } = this.#closed;
    const onOutage = (): void => this.#set({ connection: 'offline' });
    await this.#attempt(async () => {
      const last = await this.options.record.kept<Study>(LAST_STUDY);
      if (last !== null) await this.#follow(last);
    });
    const list = new RunList(this.#tab.requests, signal, onOutage);
    let chosenFrom: string | null = null;
    while (!signal.aborted) {
      const { runs } = await list.next();
      signal.throwIfAborted();
      // The gateway has now accepted this device.
      this.#tab.socket.start();
      this.#set({ connection: 'online' });
      // A run that has ended can be open again after a restore.
      const isBack = this.#run?.hasEnded && runs.includes(this.#run.study.run);
      if (String(runs) === chosenFrom && !isBack) continue;
      const hasChosen = await this.#attempt(() => patiently(() => this.#choose(runs), signal, onOutage));
      chosenFrom = hasChosen ? String(runs) : null;
    }
  }

  /** Return whether some work has succeeded, and otherwise show why not. */
  async #attempt(work: () => Promise<void>): Promise<boolean> {
    try {
      await work();
      this.#set({ problem: '' });
      return true;
    } catch (error) {
      this.#fail(error);
      return false;
    }
  }

  /** Follow the newest of these runs that a tab can do. Without one, stay with the last. */
  async #choose(runs: readonly string[]): Promise<void> {
    const before = this.#run;
    const reasons: string[] = [];
    let hasChosen = false;
    for (const run of [...runs].reverse()) {
      const { requests } = this.#tab;
      const events = await readFeed(
        { requests, site: this.options.site, run, signal: this.#closed.signal },
        () => true,
      );
      if (!events?.start || events.finished) continue;
      if (!hasChosen) {
        const reason = await this.#tryRun(events.start);
        hasChosen = reason === null;
        if (hasChosen) continue;
        reasons.push(`A browser cannot take part in the run ${run}: ${reason}. Tell the coordinator.`);
      }
      await this.#stayOut(events.start, events.joined);
    }
    // The learner has read another study meanwhile.
    if (this.#run === null && before !== null) await this.#follow(before.study);
    const [unfit] = reasons;
    this.#set({ noStudy: unfit ? { kind: 'unfit', message: unfit } : { kind: 'none', message: NO_RUN_YET } });
  }

  /** Follow a run, or return why a tab cannot. */
  async #tryRun(start: NonNullable<RunEvents['start']>): Promise<string | null> {
    if (start.id === this.#run?.study.id && !this.#run.hasEnded) return null;
    if (!this.#unfit.has(start.id)) {
      try {
        const study = await readStudy(start, this.options, this.objects);
        if (study === null) this.#unfit.set(start.id, NO_TEACHER);
        else await this.#follow(study);
      } catch (error) {
        if (!(error instanceof CheckError)) throw error;
        this.#unfit.set(start.id, `this page cannot read it (${error.message})`);
      }
    }
    return this.#unfit.get(start.id) ?? null;
  }

  async #follow(study: Study): Promise<void> {
    const { record, learner } = this.options;
    if (this.#run !== null) this.#photos = null;
    this.#run?.stop();
    this.#run = null;
    this.#publish();
    try {
      const scope = await learner.open(study);
      const memory = await Memory.load(record, study.id, this.#tab.onChange);
      // Without this copy, the page only needs a connection to open.
      await record.keep(LAST_STUDY, study).catch(() => undefined);
      this.#closed.signal.throwIfAborted();
      this.#run = new FollowedRun(this.#tab, study, scope, memory);
    } catch (error) {
      if (!(error instanceof SiteProblem)) throw error;
      this.#unfit.set(study.id, error.message.replace(/\.$/, ''));
    }
    this.#run?.start();
    this.#publish();
  }

  /** Keep a run from waiting for this tab. A lasting problem would make it fail if all its sites are tabs. */
  async #stayOut({ id, data }: NonNullable<RunEvents['start']>, joined: RunEvents['joined']): Promise<void> {
    if (joined?.problem) return;
    const body = JSON.stringify({ run: data.run, user: this.options.site, problem: 'undecided' });
    try {
      await this.#tab.outbox.post(logOf(this.options.record, id), 'site/joined', body);
    } catch (error) {
      // That run may have ended meanwhile.
      if (!(error instanceof DeniedError)) throw error;
    }
  }

  #fail(error: unknown): void {
    if (this.#closed.signal.aborted || isOutage(error)) return;
    if (error instanceof Refusal) {
      this.#set({ refusal: error, connection: 'offline' });
      this.close();
    } else {
      const problem = messageOf(error);
      this.#set({ problem, noStudy: { kind: 'failed', message: problem } });
    }
  }

  #set(changes: Partial<CoordinatorState>): void {
    this.#own = { ...this.#own, ...changes };
    this.#publish();
  }

  #publish(): void {
    if (this.#closed.signal.aborted) return;
    const { socket, changes } = this.#tab;
    const run = this.#run;
    socket.takeTasksOf(run?.takesTasks ? run.study.run : null);
    const { connection, refusal, noStudy } = this.#own;
    const ofRun = run?.state ?? FIRST_STATE;
    const problem = ofRun.problem || this.#own.problem || socket.obstacle;
    // The owner of an ended run would otherwise wait for the next one in vain.
    const unfit = noStudy?.kind === 'unfit' ? ` ${noStudy.message}` : '';
    const end = ofRun.end && { ...ofRun.end, message: ofRun.end.message + unfit };
    this.state = { ...ofRun, end, connection, refusal, noStudy: run ? null : noStudy, problem };
    changes.notify();
    this.options.onChange(this.state);
  }
}
