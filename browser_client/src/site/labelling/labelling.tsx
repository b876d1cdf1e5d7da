/** The review page within a site in a browser. */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useReducer, useRef } from 'preact/hooks';
import { asSentence, quantity } from '../../dashboard/format';
import { Failure } from '../../review/app';
import { useWarningOnLeaving } from '../../review/saving';
import { everyPhotoOf, Session } from '../../review/session';
import { Thumbnails } from '../../review/thumbnail';
import { Workspace } from '../../review/workspace';
import { unsavedLabels } from '../storage/items';
import type { SiteRecord } from '../storage/record';
import { type Adviser, tabServer } from './server';

export interface LabellingProps {
  readonly site: string;
  /** It must have listed the photos. */
  readonly core: Adviser;
  readonly record: SiteRecord;
  /** Any value that changes once `core` has listed new photos, or those of another run. */
  readonly listing: unknown;
  /** False while the page shows another step. The component is then hidden, takes no keys, and keeps its undo. */
  readonly isActive: boolean;
  /** Gets the number of the owner's labels of training photos: at first, and whenever a change has been stored. */
  readonly onLabels: (count: number) => void;
}

export function Labelling(props: LabellingProps): JSX.Element {
  const { site, record, listing, isActive } = props;
  const latest = useRef(props);
  latest.current = props;
  const [, redraw] = useReducer<number, void>((count) => count + 1, 0);
  const host = useMemo(() => new Host(site, record, () => latest.current, redraw), [site, record]);
  useLayoutEffect(() => () => host.close(), [host]);
  useEffect(() => void host.load(), [host, props.core, listing]);

  const { session, failure } = host;
  let content = <p role="status">Ordering the photos…</p>;
  if (failure !== null) content = <Failure message={failure} />;
  else if (session !== null) content = <Photos session={session} record={record} isActive={isActive} />;
  return (
    <div class="labelling" hidden={!isActive}>
      {content}
    </div>
  );
}

/** Starts the session, and tells the page about the labels. */
class Host {
  session: Session | null = null;
  /** Why no photos can be shown. */
  failure: string | null = null;
  #isClosed = false;
  /** The count that the page has got, or null if labels were stored since. */
  #reported: number | null = null;
  #loads = 0;

  constructor(
    private readonly site: string,
    private readonly record: SiteRecord,
    private readonly props: () => LabellingProps,
    private readonly redraw: () => void,
  ) {
    // A further label would be lost, or would stay in the browser after the owner has deleted everything.
    void record.ended.then(({ message }) => {
      this.#fail(message);
      this.close();
    });
  }

  close(): void {
    this.#isClosed = true;
  }

  async load(): Promise<void> {
    if (this.#isClosed) return;
    if (this.session !== null) return this.session.refresh();
    const load = ++this.#loads;
    const isWanted = (): boolean => load === this.#loads && !this.#isClosed;
    const server = tabServer(
      () => this.props().core,
      this.record,
      () => (this.#reported = null),
    );
    try {
      const review = await server.load();
      if (!isWanted()) return;
      const photos = everyPhotoOf(review).map(({ id }) => id);
      this.session = new Session(server, review, unsavedLabels(this.site, photos), () => this.#changed());
    } catch (error) {
      if (isWanted()) this.#fail((error as Error).message);
      return;
    }
    this.failure = null;
    this.#changed();
    await this.session.save();
  }

  #fail(message: string): void {
    this.failure = message;
    this.redraw();
  }

  #changed(): void {
    this.redraw();
    const { counts, unsaved } = this.session!;
    const count = counts.corrected + counts.confirmed;
    if (unsaved.size > 0 || count === this.#reported) return;
    this.#reported = count;
    this.props().onLabels(count);
  }
}

function Photos({ session, record, isActive }: { session: Session; record: SiteRecord; isActive: boolean }) {
  const grid = useRef<HTMLDivElement>(null);
  const thumbnails = useMemo(() => new Thumbnails((photo) => record.thumbnail(photo)), [record]);
  useWarningOnLeaving(() => session.unsaved.isOnlyInTab);
  return <Workspace {...{ session, thumbnails, grid, isActive }} isInTab failure={<NotStored session={session} />} />;
}

function NotStored({ session: { failure, unsaved } }: { session: Session }): JSX.Element {
  const labels = quantity(unsaved.size, 'unsaved labels');
  const kept = unsaved.isOnlyInTab ? `Keep this tab open. It has ${labels}` : `This browser keeps ${labels}`;
  return (
    <p class="banner" data-kind="problem" role="alert" id="not-stored">
      <b>{asSentence(failure ?? '')}</b> {unsaved.size > 0 && `${kept}, and tries again.`}
    </p>
  );
}
