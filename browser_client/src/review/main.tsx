/** Entry point of the review page. With `?run=NAME`, its server is a gateway, and otherwise that of one list. */
import { render } from 'preact';
import { ignoreSecondClicks } from '../double_clicks';
import { GatewayApi, GatewayError } from '../gateway/api';
import { Review, Saved } from '../schemas/generated/review';
import { readSettings } from '../tab/settings';
import { refuseLaterStorage } from '../tab/storage_format';
import { App, Failure, Header } from './app';
import { everyPhotoOf, type Server, Session } from './session';
import { Thumbnails } from './thumbnail';
import { handedOver, Unsaved } from './unsaved';
import type { View } from './views';
import { baseName } from './wording';

const OTHER_LIST =
  'This list lacks the photos of your unsaved labels. To save them, copy this address from "&unsaved" to its end, ' +
  'and append that to the address of their list.';

refuseLaterStorage();
const root = document.getElementById('app')!;
const run = new URLSearchParams(location.search).get('run');
const path = run === null ? 'labels' : `runs/${encodeURIComponent(run)}/labels`;

/** The server of one list has a new token after each start. Once a tab has that, the others take it too. */
function api(): GatewayApi {
  const { gateway, token } = readSettings({
    href: location.href,
    session: run === null ? localStorage : sessionStorage,
    shared: localStorage,
    isolated: false,
    processors: 1,
    random: Math.random,
  });
  return new GatewayApi(gateway, token);
}

/** The API's messages name the gateway, which a person who has only reviewed labels has never met. */
function reworded(error: unknown): never {
  const isUnreachable = error instanceof GatewayError && error.code === 'unreachable';
  throw isUnreachable ? new Error('The server does not answer.') : error;
}

const server: Server = {
  load: () => api().compute(path, Review).catch(reworded),
  save: (corrections) => api().post(path, corrections, Saved).catch(reworded),
};

/** Let a reload return to this view. Safari limits how often a page may change its history. */
function keepView(view: View): void {
  if (JSON.stringify(view) !== JSON.stringify(history.state)) history.replaceState(view, '');
}

function keptView({ classes, tests }: Review): View | null {
  const view = history.state as View | null;
  // A later run may lack the test photos, or the class.
  if (view?.kind === 'tests' && tests.length === 0) return null;
  return view?.kind === 'class' && !classes.includes(view.name) ? null : view;
}

async function start(): Promise<void> {
  const review = await server.load();
  const photos = new Set(everyPhotoOf(review).map(({ id }) => id));
  const unsaved = new Unsaved(localStorage, baseName(review.file), photos);
  const handed = run === null ? handedOver(location.hash) : [];
  const known = handed.filter(({ photo }) => photos.has(photo));
  if (handed.length > 0 && known.length === 0) throw new Error(OTHER_LIST);
  for (const correction of known) unsaved.add(correction);
  // A copied link must not contain the token.
  history.replaceState(history.state, '', location.pathname + location.search);

  const thumbnails = new Thumbnails((photo, isLarge) => api().file(`${path}/${photo}${isLarge ? '?large' : ''}`));
  const draw = (): void => {
    if (session.isRunDeleted) return showInstead(session.failure);
    keepView(session.view);
    render(<App session={session} thumbnails={thumbnails} />, root);
  };
  const session: Session = new Session(server, review, unsaved, draw);
  session.open(keptView(review) ?? session.view);
  void session.save();
  addEventListener('focus', () => void session.refresh());
}

function showInstead(failure: string | null): void {
  render(
    <>
      <Header />
      <main>{failure === null ? <p role="status">Loading the photos…</p> : <Failure message={failure} />}</main>
    </>,
    root,
  );
}

ignoreSecondClicks(document);
showInstead(null);
start().catch((error: Error) => showInstead(error.message));
// Pasting an address with another token changes only the fragment.
addEventListener('hashchange', () => location.reload());
