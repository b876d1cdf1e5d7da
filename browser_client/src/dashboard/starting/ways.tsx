/** The three ways to begin a run. */
import type { JSX } from 'preact';
import { Link } from '../parts/elements';
import { newRun } from '../route';

const WAYS = [
  {
    way: 'try',
    title: 'Try it',
    about: 'Train with simulated users, on the sample data or on your own files.',
    needs: 'Needs only this browser',
    icon: 'M8 5v14l11-7z',
  },
  {
    way: 'visitors',
    title: 'Learn from visitors',
    about: 'Put a model on your page. It sorts texts or photos, and learns from corrections.',
    needs: 'Needs your classes, and no data',
    icon: 'M3 5h18v14H3zM3 9h18M9 14l2 2 4-4',
  },
  {
    way: 'sites',
    title: 'Train at sites',
    about: 'Hospitals, banks or labs train one model together, and each keeps its data.',
    needs: 'Needs a terminal at each site, or for photos a browser',
    icon: 'M9 3h6v6H9zM3 15h6v6H3zM15 15h6v6h-6zM12 9v3M6 15v-3h12v3',
  },
] as const;

export const Ways = (): JSX.Element => (
  <div class="ways">
    {WAYS.map(({ way, title, about, needs, icon }) => (
      <Link key={way} to={newRun(way)} class="card">
        <svg viewBox="0 0 24 24" aria-hidden="true">
          <path d={icon} />
        </svg>
        <b>{title}</b>
        <span>{about}</span>
        <small>{needs}</small>
      </Link>
    ))}
  </div>
);
