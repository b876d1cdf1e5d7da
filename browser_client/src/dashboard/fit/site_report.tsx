/**
 * The report that one site writes for itself about a fit. viewer.tsx shows it in place of the dashboard, because a site
 * sees only a part of the run's events.
 */
import type { JSX } from 'preact';
import { doubtsOfUsers } from '../../runs/site_joins';
import { RunName } from '../context';
import type { OpenRun } from '../model';
import { Warning } from '../parts/elements';
import { visibleSites } from './paper';
import { FitReport } from './report';

export function SiteReport({ run, site }: { run: OpenRun; site: string }): JSX.Element {
  const { playback } = run;
  const doubts = doubtsOfUsers(visibleSites(playback, site));
  const warnings = doubts.map((text) => <Warning key={text} text={text} />);
  return (
    <RunName.Provider value={playback.run}>
      <main class="fit-page">
        <div class="heading">
          <h1>{playback.run}</h1>
          <p class="lead">The report of the site “{site}”, with the pooled result and its own figures.</p>
        </div>
        <FitReport run={run} site={site} onScores={warnings} />
      </main>
    </RunName.Provider>
  );
}
