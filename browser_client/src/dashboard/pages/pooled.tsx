/** The page of a run at sites for a viewer, whose token gets pooled results and nothing about a single site. */
import type { JSX } from 'preact';
import { FitReport } from '../fit/report';
import type { OpenRun } from '../model';
import { Classes } from '../parts/classes';
import { Doubts } from '../parts/doubts';
import { Privacy } from '../parts/privacy';
import { Quality } from '../run/quality';
import { RunStatus } from '../run/status';
import { useDetails } from '../run_objects';
import { StudyPaper } from '../study/paper';

/** No site has this name, so the tables of a fit get no rows for sites. */
const NO_SITE = '';

export function PooledPage({ run }: { run: OpenRun }): JSX.Element {
  return (
    <div class="fit-page">
      <RunStatus run={run} />
      <p class="lead" id="pooled">
        Your link shows the results of all sites together, and no figure of a single site.
      </p>
      {run.playback.view.has.study ? <Paper run={run} /> : <Results run={run} />}
      <Privacy view={run.playback.view} />
    </div>
  );
}

function Paper({ run }: { run: OpenRun }): JSX.Element | null {
  const end = run.playback.latestData('fedbus.model.published')?.fit?.study;
  return end ? <StudyPaper run={run} digest={end.result.sha256} /> : null;
}

function Results({ run }: { run: OpenRun }): JSX.Element {
  const { view } = run.playback;
  const { value: details } = useDetails(run);
  const scores = (
    <>
      <Doubts run={run} details={details} />
      {(view.has.interim_models || view.status === 'completed') && <Quality run={run} details={details} />}
    </>
  );
  if (view.has.coefficients) return <FitReport run={run} site={NO_SITE} onScores={scores} />;
  return (
    <>
      {scores}
      {details !== null && view.has.classes && <Classes run={run} details={details} />}
    </>
  );
}
