/**
 * The state of the dashboard, which all components render. It also decides when the page is drawn.
 *
 * The events of a run reach the screen in these steps:
 * 1. A component calls `run`, which creates the run's `Playback` and its feed.
 * 2. The feed adds the events to the playback's `entries`. A run from a recording needs no feed.
 * 3. `#process` lets the playback apply them to its `view`.
 * 4. `changed` schedules a drawing.
 */
import type { FunctionComponent } from 'preact';
import { type GatewayApi, GatewayError } from '../gateway/api';
import { feedsInTurn, RunFeed } from '../gateway/feed';
import { openObjectCache } from '../objects/cache';
import { ObjectStore } from '../objects/store';
import { listedContents } from '../runs/contents';
import { Playback } from '../runs/playback';
import { readRecording, type RecordedRun } from '../runs/recording_file';
import { CheckError } from '../schemas/checks';
import type { Photos } from '../schemas/generated/photos';
import type { Ref } from '../schemas/generated/protocol';
import type { UserSummary } from '../schemas/generated/results';
import type { Demands } from '../tab/demands';
import type { Participation } from '../tab/participation';
import { DataUpload } from './data/upload';
import { moveFocus } from './focus';
import { GatewayState, type WantedLists } from './gateway_state';
import { OwnData } from './own/examples';
import { hrefOf, parseRoute, type Route, runOf, runsOf } from './route';
import { fetchSweptRun, type ServedSweep } from './served_sweep';

export type { GatewayLink } from './gateway_state';

/** Milliseconds of event processing between two frames. With drawing, the page is then blocked for less than 50 ms. */
const SLICE_MS = 12;
/** Milliseconds that the browser gets between two such slices. */
const SLICE_PAUSE_MS = 4;
/** Milliseconds between two calls of `Model.tick`. */
const TICK_MS = 500;
/** Milliseconds between two drawings. While events are being processed, drawing less often finishes sooner. */
const DRAW_MS = 250;
const DRAW_WHILE_PROCESSING_MS = 1_000;

/** Views that do not refresh the list of runs, because they show a single run. */
const SINGLE_RUN_VIEWS: readonly Route['view'][] = ['run', 'round', 'user', 'audit', 'events', 'settings'];

/** Appended to the name of a run from a file if there is a gateway, which may have a run of the same name. */
export const FILE_SUFFIX = '.file';

/** Return the name under which a run is shown. Only addresses need the suffix of a file. */
export const titleOf = (name: string): string =>
  name.endsWith(FILE_SUFFIX) ? name.slice(0, -FILE_SUFFIX.length) : name;

/** What a report can contain beside the events of its first run. */
export interface ReportParts {
  /** The accuracy for each user at the end of the run. */
  readonly measured?: UserSummary | undefined;
  readonly photos?: Photos | undefined;
  /** The rounds as CSV. */
  readonly table?: Blob | undefined;
  /** The path of the run's recording or of its folder, quoted for the shell in which the report was written. */
  readonly recording?: string | undefined;
}

/** Return how a command names a run. After a demo, only its recording is left. */
export const inCommands = (run: OpenRun): string => run.recording ?? run.playback.run;

/** A run that is open in the dashboard. `feed` receives its events from the gateway. It is null for a file's run. */
export interface OpenRun extends ReportParts {
  readonly playback: Playback;
  readonly feed: RunFeed | null;
  /** Load an object's bytes. Resolves to null if a file does not contain it. */
  readonly object: (ref: Ref) => Promise<Uint8Array<ArrayBuffer> | null>;
}

/** Return true if neither the gateway nor an opened file has this run. */
export const isMissing = ({ playback, feed }: OpenRun): boolean =>
  playback.entries.length === 0 && (feed === null || feed.isUnknown);

/** Return true for a run of the gateway whose present state no feed reports, as after its end or in a replay. */
const isUnfollowed = ({ playback, feed }: OpenRun): boolean => feed !== null && !(feed.isOpen && playback.isLive);

/** This tab as a training client. Its code is loaded on first use. */
export interface LazyTab {
  /** The client that connects and trains. It is null until `load` has finished. */
  readonly participation: Participation | null;
  readonly name: string;
  /** True if the page is cross-origin isolated, which browsers require for several threads. */
  readonly isolated: boolean;
  /** The least protection of updates that the person accepts. */
  readonly demands: Demands;
  load(): Promise<Participation>;
  /**
   * Load the view in which the person adds own examples. With `isVisit`, load the one in which they try and correct a
   * model as a website's visitor would. Reports need neither, since they cannot train.
   */
  loadOwnPage(isVisit: boolean): Promise<FunctionComponent>;
  /** Load the card that explains what leaves the device. */
  loadConsent(): Promise<FunctionComponent>;
}

type MakeTab = (onChange: () => void) => LazyTab | null;

export class Model extends GatewayState {
  route: Route;
  readonly opened = new Map<string, OpenRun>();
  /** Examples that the person at this device has added to train on. */
  readonly own = new OwnData(
    () => this.drawNow(),
    () => this.tab?.participation?.trainOn(null),
  );
  /** Data that the person uploads for a run. */
  readonly dataUpload: DataUpload;
  /** Handles files dropped on the dashboard. If null, they are opened as recordings. */
  onDroppedFiles: ((files: readonly File[], transfer: DataTransfer) => void) | null = null;
  /** The sweep whose folder serves this page, or null. */
  sweep: ServedSweep | null = null;
  /** The run whose replay controls are open. They stay open when the replay reaches the last event. */
  replayed: Playback | null = null;
  /** Why the last file failed to open. */
  fileProblem = '';
  #objects: Promise<ObjectStore> | null = null;
  #drawnAt = 0;
  #isDrawPending = false;
  #isVisible = true;
  #isProcessing = false;

  /** Null if there is no gateway. */
  readonly tab: LazyTab | null;

  /** `draw` renders the model. It runs immediately after user input, and otherwise at most every `DRAW_MS`. */
  constructor(
    api: GatewayApi | null,
    private readonly draw: () => void,
    makeTab: MakeTab = () => null,
  ) {
    super(api);
    this.tab = makeTab(() => this.changed());
    this.dataUpload = new DataUpload(api, () => this.drawNow());
    this.route = parseRoute(location.hash);
  }

  /** Return the time that a run's page shows: now if it `isLive`, or during a replay that of the last applied event. */
  timeOf({ isLive, view }: Playback): number {
    return isLive ? this.now() : Date.parse(view.last_at ?? '');
  }

  /** Draw the dashboard, and keep it up to date from now on. */
  begin(): void {
    this.route = parseRoute(location.hash);
    addEventListener('hashchange', () => this.#onNewAddress());
    document.addEventListener('visibilitychange', () => this.#setVisible(document.visibilityState === 'visible'));
    this.#setVisible(document.visibilityState === 'visible');
    setInterval(() => this.tick(), TICK_MS);
    this.drawNow();
  }

  /** Show the view of the new URL, and drop opened runs if their events take too much memory. */
  #onNewAddress(): void {
    // The dashboard's address was opened again in this tab, with a new token.
    if (/[#?&]token=/.test(location.hash)) return location.reload();
    const before = this.route.view;
    this.route = parseRoute(location.hash);
    this.fileProblem = '';
    // Compare the latest state of the runs, even if one was last shown as it was at an earlier event.
    if (this.route.view === 'compare') {
      for (const { playback } of this.opened.values()) playback.seek(null);
    }
    for (const name of runsToForget(this.opened, runsOf(this.route))) this.#forget(name);
    // The run of a failed deletion may still exist, and can then be opened again.
    for (const [run, { state }] of this.deletions)
      if (state === 'failed' && this.#lists(run)) this.deletions.delete(run);
    // The new view may need other lists. This makes a poll due, which `tick` then sends.
    this.pollSoon();
    this.#process();
    this.tick();
    this.drawNow();
    moveFocus(before, this.route.view);
  }

  #forget(name: string): void {
    this.opened.get(name)!.feed!.close();
    this.opened.delete(name);
  }

  go(route: Route): void {
    location.hash = hrefOf(route);
  }

  /** Return the run with this name. On first use, open it and follow its events. */
  run(name: string): OpenRun {
    const existing = this.opened.get(name);
    if (existing !== undefined) return existing;
    const playback = new Playback(name);
    const feed = this.api && new RunFeed(this.api.base, this.api.fetchFrom, playback, () => this.#process());
    const opened: OpenRun = { playback, feed, object: (ref) => this.#object(ref) };
    this.opened.set(name, opened);
    this.#updateFeeds();
    return opened;
  }

  /** Add a run from a file and return its name in the dashboard, which differs from all runs of the gateway. */
  add({ playback, objects }: RecordedRun, parts: ReportParts = {}): string {
    const name = this.api === null ? playback.run : `${playback.run}${FILE_SUFFIX}`;
    const object = (ref: Ref): Promise<Uint8Array<ArrayBuffer> | null> =>
      Promise.resolve(objects.get(ref.sha256) ?? null);
    this.opened.set(name, { playback, feed: null, object, ...parts });
    this.#process();
    return name;
  }

  /** Load a run of the served sweep, unless it is open. */
  async openSweptRun(run: string): Promise<void> {
    if (this.opened.get(run)?.playback.entries.length) return;
    this.add(await fetchSweptRun(run));
  }

  /** Names of the runs that a comparison can add: those of the gateway, or without one, those of opened files. */
  get comparable(): readonly string[] {
    if (this.api !== null)
      return (this.runList ?? []).filter((line) => !listedContents(line).study).map(({ run }) => run);
    return [...this.opened].filter(([, run]) => !isMissing(run)).map(([name]) => name);
  }

  /** Open files as recordings. If there is only one, show its run. */
  async openFiles(files: readonly File[]): Promise<void> {
    this.fileProblem = '';
    for (const file of files) {
      try {
        const run = this.add(await readRecording(file));
        if (files.length === 1) this.go({ view: 'run', run });
      } catch (error) {
        if (!(error instanceof CheckError)) throw error;
        this.fileProblem = `${file.name}: ${error.message}`;
      }
    }
    this.drawNow();
  }

  /** Send a request to the gateway, then refresh the list of runs. The caller has to show a GatewayError. */
  async callGateway<T>(request: (api: GatewayApi) => Promise<T>): Promise<T> {
    if (this.api === null)
      throw new GatewayError('unreachable', 'The dashboard was opened from a file and has no gateway.');
    const response = await request(this.api);
    // The request may have started a run. The flag makes the next poll fetch the runs, even if the view shows no list.
    this.isRunListOld = true;
    this.pollSoon();
    this.tick();
    return response;
  }

  changed = (): void => {
    if (this.#isDrawPending || !this.#isVisible) return;
    this.#isDrawPending = true;
    const interval = this.#isProcessing ? DRAW_WHILE_PROCESSING_MS : DRAW_MS;
    const delay = Math.max(0, this.#drawnAt + interval - performance.now());
    setTimeout(() => requestAnimationFrame(() => this.drawNow()), delay);
  };

  drawNow = (): void => {
    this.#isDrawPending = false;
    this.#drawnAt = performance.now();
    this.draw();
  };

  /** Open or close the feeds, and poll the gateway if that is due. Call this several times a second. */
  tick(): void {
    if (!this.#isVisible) return;
    this.#updateFeeds();
    this.changed();
    if (this.isPollDue) void this.#refresh();
  }

  /** Poll the gateway, and forget the runs that it has deleted. */
  async #refresh(): Promise<void> {
    const listBefore = this.runList;
    await this.poll(() => this.#wantedLists());
    // An earlier list lacks the runs that have started since.
    if (this.runList !== listBefore) {
      for (const [name, run] of this.opened) {
        const hasEvents = run.playback.entries.length > 0;
        if (hasEvents && isUnfollowed(run) && !this.#lists(name)) this.#forget(name);
      }
    }
    this.changed();
  }

  /** Return which of the gateway's lists the current view shows. */
  #wantedLists(): WantedLists {
    const { view } = this.route;
    const shown = this.opened.get(runOf(this.route) ?? '');
    // Only the list tells when a missing run starts, or when a finished one is deleted.
    const needsList = shown !== undefined && isUnfollowed(shown);
    const hasSites = shown !== undefined && shown.playback.view.real_users.size > 0;
    return {
      runs: needsList || !SINGLE_RUN_VIEWS.includes(view),
      clients: view === 'run' || view === 'runs',
      sites: view === 'runs' || view === 'new' || hasSites,
      diagnosed: shown?.feed ? shown.playback.run : null,
    };
  }

  #setVisible(visible: boolean): void {
    this.#isVisible = visible;
    this.pollSoon();
    if (visible) this.tick();
    else for (const { feed } of this.opened.values()) feed?.close();
  }

  /** Open the feeds of the runs that are on screen and have not ended. Close all others. */
  #updateFeeds(): void {
    const runs = [...this.opened.values()];
    const feeds = runs.flatMap((run) => run.feed ?? []);
    const needing = runs.filter((run) => this.#needsFeed(run));
    const wanted = needing.flatMap((run) => run.feed ?? []);
    const chosen = feedsInTurn(wanted, performance.now());
    for (const feed of feeds) if (!chosen.includes(feed)) feed.close();
    for (const feed of chosen) feed.open();
  }

  #needsFeed({ playback, feed }: OpenRun): boolean {
    const { route } = this;
    // The page for own examples chooses its run itself, so any opened run may be on screen there.
    const isShown = route.view === 'own' || runsOf(route).includes(playback.run);
    // Wait until all existing events are read, because the last evaluation can follow the end of a cancelled run.
    const ended = playback.isLive && playback.isRead && playback.view.finished_at !== null;
    if (ended || !isShown || !this.#isVisible || this.link.state === 'refused') return false;
    // If the gateway did not have the run, request it again only once it is listed.
    return !feed?.isUnknown || this.#lists(playback.run);
  }

  #lists(name: string): boolean {
    return this.runList?.some(({ run }) => run === name) ?? false;
  }

  /** Process new events in slices, so that the browser can draw frames in between. */
  #process(): void {
    if (this.#isProcessing) return;
    this.#isProcessing = true;
    const slice = (): void => {
      let hasMore = false;
      for (const { playback } of this.opened.values()) {
        if (playback.work(SLICE_MS)) hasMore = true;
      }
      this.changed();
      if (hasMore) setTimeout(slice, SLICE_PAUSE_MS);
      else this.#isProcessing = false;
    };
    slice();
  }

  /** Show the state after the run's first `position` events, or follow the run live if it is null. */
  seek(playback: Playback, position: number | null): void {
    if (position !== null) this.replayed = playback;
    playback.seek(position);
    playback.work(SLICE_MS);
    this.#process();
    this.drawNow();
  }

  /** Open the replay of a run, or close it and return to the present. */
  toggleReplay(playback: Playback): void {
    this.replayed = this.isReplaying(playback) ? null : playback;
    // A replay also opens at the present. Its controls then call `seek` with earlier positions.
    this.seek(playback, null);
  }

  isReplaying(playback: Playback): boolean {
    return this.replayed === playback || !playback.isLive;
  }

  /** Download a stored object, such as a model, through a cache that all runs share. */
  async #object(ref: Ref): Promise<Uint8Array<ArrayBuffer> | null> {
    const api = this.api!;
    const folder = new URL('objects/', api.base).href;
    this.#objects ??= openObjectCache(folder).then((cache) => new ObjectStore(folder, cache, undefined, api.fetchFrom));
    return (await this.#objects).get(ref);
  }
}

/** Most events of opened runs to keep, so that the tab does not run out of memory. They take about a gigabyte. */
const MAX_EVENTS = 500_000;

/**
 * Return the names of the runs to forget, those opened first. The runs on screen stay, as do those from files, which
 * the page cannot load again.
 */
export function runsToForget(
  opened: ReadonlyMap<string, Pick<OpenRun, 'playback' | 'feed'>>,
  shown: readonly string[],
  maximum = MAX_EVENTS,
): readonly string[] {
  let events = [...opened.values()].reduce((sum, { playback }) => sum + playback.entries.length, 0);
  const forgotten: string[] = [];
  for (const [name, { playback, feed }] of opened) {
    if (events <= maximum) break;
    if (feed === null || shown.includes(name)) continue;
    forgotten.push(name);
    events -= playback.entries.length;
  }
  return forgotten;
}
