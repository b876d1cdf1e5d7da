/** The heading of a page, with breadcrumbs that lead to the pages above it. */
import type { ComponentChildren, JSX } from 'preact';
import { useModel, useRunName } from '../context';
import { titleOf } from '../model';
import { newRun, type Route } from '../route';
import { Link } from './elements';

/** The heading of the current view, with links to the views above it. */
export function Heading({ title, children }: { title: ComponentChildren; children?: ComponentChildren }): JSX.Element {
  const above = viewsAbove(useModel().route, useRunName());
  return (
    <div class="heading">
      {above.length > 0 && (
        <nav aria-label="Breadcrumbs" class="way">
          {above.map(([name, to]) => (
            <span key={name}>
              <Link to={to}>{name}</Link>
            </span>
          ))}
        </nav>
      )}
      <div class="title">
        <h1 tabIndex={-1}>{title}</h1>
        {children}
      </div>
    </div>
  );
}

/** Return the breadcrumbs of a view, as names with routes. `run` is empty while the view has no loaded run. */
function viewsAbove(route: Route, run: string): readonly (readonly [string, Route])[] {
  if (route.view === 'own') return [['Take part', { view: 'train' }]];
  if (['runs', 'sweep', 'train', 'unknown'].includes(route.view)) return [];
  const above: (readonly [string, Route])[] = [['Runs', { view: 'runs' }]];
  // With any of these parameters, "New run" shows a form. The breadcrumb leads back to the choice of forms.
  if (route.view === 'new' && (route.way || route.like || route.data)) above.push(['New run', newRun()]);
  if (run === '') return above;
  if (route.view !== 'run') above.push([titleOf(run), { view: 'run', run }]);
  if ('user' in route) above.push([`Round ${route.round}`, { view: 'round', run, round: route.round }]);
  if (route.view === 'audit') above.push([route.user, { ...route, view: 'user' }]);
  return above;
}

export const Notice = ({ title, children }: { title: string; children: ComponentChildren }): JSX.Element => (
  <>
    <Heading title={title} />
    <p class="lead">{children}</p>
  </>
);
