/** URLs of the views. Each view has one, after the #, so that links, reload and the back button work. */

/** The forms for a new run. `settings` is `try` with all settings unfolded. */
const WAYS = ['try', 'settings', 'visitors', 'sites'] as const;
type Way = (typeof WAYS)[number];

/** Without `way`, `like` and `data`, the view offers the ways to begin. */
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
  | { readonly view: 'events'; readonly run: string; readonly filter: string; readonly sequence: number | null }
  | { readonly view: 'settings'; readonly run: string }
  | { readonly view: 'compare'; readonly runs: readonly string[] }
  /** The sweep whose folder serves the dashboard. */
  | { readonly view: 'sweep' }
  | NewRunRoute
  | { readonly view: 'train' }
  /** `first` is the run that the page shows at first. Without it, the page chooses one. */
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
  const [first, run, second, third, fourth, user, last] = parts;
  if (first === undefined || (first === 'runs' && run === undefined)) return { view: 'runs' };
  if (first === 'runs' && run !== undefined) {
    const number = Number(third);
    if (second === undefined) return { view: 'run', run };
    if (second === 'settings') return { view: 'settings', run };
    if (second === 'events') {
      return {
        view: 'events',
        run,
        filter: parameters.get('filter') ?? '',
        sequence: Number.isInteger(number) ? number : null,
      };
    }
    if (second === 'rounds' && Number.isInteger(number) && number >= 1) {
      if (fourth === 'users' && user !== undefined) {
        return { view: last === 'audit' ? 'audit' : 'user', run, round: number, user };
      }
      if (fourth === undefined || fourth === 'users') return { view: 'round', run, round: number };
    }
  }
  if (first === 'compare') return { view: 'compare', runs: parts.slice(1) };
  if (first === 'sweep' && run === undefined) return { view: 'sweep' };
  if (first === 'new') {
    const form = newRun(WAYS.find((way) => way === run));
    if (form.way === 'visitors' && second !== undefined) return { ...form, requested: second };
    return { ...form, like: parameters.get('like') ?? '', data: parameters.get('data') ?? '' };
  }
  if (first === 'train' && run === 'own') return { view: 'own', ...(second !== undefined && { first: second }) };
  if (first === 'train') return { view: 'train' };
  return { view: 'unknown', address: hash };
}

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
  return 'run' in route ? [route.run] : route.view === 'new' ? [route.like] : [];
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
