/**
 * The page of a fit. It shows the progress until the model has converged, and then the report with its coefficients.
 */
import type { JSX } from 'preact';
import { currentRound } from '../../runs/run_view';
import { resultRef } from '../fit/paper';
import { FitReport } from '../fit/report';
import type { OpenRun } from '../model';
import { Doubts } from '../parts/doubts';
import { Downloads } from '../parts/downloads';
import { Privacy } from '../parts/privacy';
import { Sites } from '../parts/sites';
import { CurrentRound } from '../run/current_round';
import { Quality } from '../run/quality';
import { Rounds } from '../run/rounds';
import { RunStatus } from '../run/status';
import { useDetails } from '../run_objects';

export function FitPage({ run }: { run: OpenRun }): JSX.Element {
  const { playback } = run;
  const { view } = playback;
  const { value: details } = useDetails(run);
  const hasResult = resultRef(playback) !== null;
  const isCompleted = view.status === 'completed';
  const hasSites = view.real_users.size > 0;
  const onScores = (
    <>
      <Doubts run={run} details={details} />
      {isCompleted && <Quality run={run} details={details} />}
    </>
  );
  return (
    <div class="fit-page">
      <RunStatus run={run} />
      <FitReport run={run} onScores={onScores} />
      {hasResult && <Downloads run={run} />}
      {!hasResult && view.finished_at === null && <CurrentRound run={run} round={currentRound(view)} />}
      {hasSites && !isCompleted && <Sites run={run} />}
      <Privacy view={view} />
      <Rounds run={run} />
    </div>
  );
}
