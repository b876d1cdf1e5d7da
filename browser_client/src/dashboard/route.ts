/** URLs of the views. Each view has one, after the #, so that links, reload and the back button work. */

/** The forms for a new run. `try` is that for simulated users, and `settings` is `try` with all settings unfolded. */
const WAYS = ['try', 'settings', 'visitors', 'sites'] as const;
type Way = (typeof WAYS)[number];

/** The page for a new run. If `way` is missing and `like` and `data` are empty, it lets the person choose a form. */
export interface NewRunRoute {
  readonly view: 'new';
  readonly way?: Way;
  /** The run whose settings are the defaults. */
  readonly like: string;
  /** The id of uploaded data. */
  readonly data: string;
  /** The run with visitors that the gateway is preparing. */
  readonly requested?: string;
}

export const newRun = (way?: Way): NewRunRoute => ({ view: 'new', like: '', data: '', ...(way && { way }) });

export type Route =
  | { readonly view: 'runs' }
  | { readonly view: 'run'; readonly run: string }
  | { readonly view: 'round'; readonly run: string; readonly round: number }
  | { readonly view: 'user'; readonly run: string; readonly round: number; readonly user: string }
  /** What an attack finds in the user's update. */
  | { readonly view: 'audit'; readonly run: string; readonly round: number; readonly user: string }
  /** `sequence` is the number of the selected event in the event stream. */
  | { readonly view: 'events'; readonly run: string; readonly filter: string; readonly sequence: number | null }
  | { readonly view: 'settings'; readonly run: string }
  | { readonly view: 'compare'; readonly runs: readonly string[] }
  /** The results of a sweep, if the dashboard is served from its folder. */
  | { readonly view: 'sweep' }
  | NewRunRoute
  | { readonly view: 'train' }
  /** The page "Your own examples". `first` is the run that it shows at first. Without it, the page chooses one. */
  | { readonly view: 'own'; readonly first?: string }
  | { readonly view: 'unknown'; readonly address: string };

/** Parse a URL hash such as `#/runs/shop/rounds/3/users/user-014`. An empty one is the list of runs. */
export function parseRoute(hash: string): Route {
  const [path = '', query = ''] = hash.replace(/^#?\/?/, '').split('?');
  const parameters = new URLSearchParams(query);
  const parts = path
    .split('/')
    .filter((part) => part !== '')
    .map(decoded);
  return routeOf(parts, parameters) ?? { view: 'unknown', address: hash };
}

function routeOf([section, ...below]: readonly string[], parameters: URLSearchParams): Route | null {
  switch (section) {
    case undefined:
    case 'runs':
      return routeBelowRuns(below, parameters);
    case 'compare':
      return { view: 'compare', runs: below };
    case 'sweep':
      return below.length === 0 ? { view: 'sweep' } : null;
    case 'new': {
      const [wayName, requested] = below;
      const form = newRun(WAYS.find((way) => way === wayName));
      if (form.way === 'visitors' && requested !== undefined) return { ...form, requested };
      return { ...form, like: parameters.get('like') ?? '', data: parameters.get('data') ?? '' };
    }
    case 'train': {
      const [page, first] = below;
      if (page !== 'own') return { view: 'train' };
      return first === undefined ? { view: 'own' } : { view: 'own', first };
    }
    default:
      return null;
  }
}

/**
 * Parse the parts after `#/runs/`: `RUN`, `RUN/settings`, `RUN/events[/SEQUENCE]`, or
 * `RUN/rounds/ROUND[/users/USER[/audit]]`. Returns null for any other page.
 */
function routeBelowRuns(parts: readonly string[], parameters: URLSearchParams): Route | null {
  const [run, page, numberText, ...belowRound] = parts;
  if (run === undefined) return { view: 'runs' };
  if (page === undefined) return { view: 'run', run };
  if (page === 'settings') return { view: 'settings', run };
  const number = Number(numberText);
  if (page === 'events') {
    return {
      view: 'events',
      run,
      filter: parameters.get('filter') ?? '',
      sequence: Number.isInteger(number) ? number : null,
    };
  }
  if (page !== 'rounds' || !Number.isInteger(number) || number < 1) return null;
  const [list = 'users', user, pageOfUser] = belowRound;
  if (list !== 'users') return null;
  if (user === undefined) return { view: 'round', run, round: number };
  return { view: pageOfUser === 'audit' ? 'audit' : 'user', run, round: number, user };
}

/** Return the URL hash of a view. This is the inverse of `parseRoute`. */
export function hrefOf(route: Route): string {
  switch (route.view) {
    case 'runs':
      return '#/';
    case 'run':
      return `#/runs/${route.run}`;
    case 'round':
      return `#/runs/${route.run}/rounds/${route.round}`;
    case 'user':
      return `#/runs/${route.run}/rounds/${route.round}/users/${encodeURIComponent(route.user)}`;
    case 'audit':
      return `${hrefOf({ ...route, view: 'user' })}/audit`;
    case 'events': {
      const sequence = route.sequence === null ? '' : `/${route.sequence}`;
      const filter = route.filter === '' ? '' : `?filter=${encodeURIComponent(route.filter)}`;
      return `#/runs/${route.run}/events${sequence}${filter}`;
    }
    case 'settings':
      return `#/runs/${route.run}/settings`;
    case 'compare':
      return `#/compare/${route.runs.join('/')}`;
    case 'sweep':
      return '#/sweep';
    case 'new':
      if (route.data !== '') return `#/new?data=${route.data}`;
      if (route.like !== '') return `#/new?like=${route.like}`;
      return ['#/new', route.way, route.requested].filter(Boolean).join('/');
    case 'train':
      return '#/train';
    case 'own':
      return route.first === undefined ? '#/train/own' : `#/train/own/${route.first}`;
    case 'unknown':
      return route.address;
  }
}

/** Return the run that the view belongs to, or null for views of no single run. */
export const runOf = (route: Route): string | null => ('run' in route ? route.run : null);

/** Return all runs whose data the view shows. */
export function runsOf(route: Route): readonly string[] {
  if (route.view === 'compare') return route.runs;
  if (route.view === 'new') return [route.like];
  return 'run' in route ? [route.run] : [];
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
