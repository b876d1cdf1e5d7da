/** The page of a study: its progress and its sites, and then its paper. */
import type { JSX } from 'preact';
import { currentRound } from '../../runs/run_view';
import type { OpenRun } from '../model';
import { Privacy } from '../parts/privacy';
import { Sites } from '../parts/sites';
import { CurrentRound } from '../run/current_round';
import { Rounds } from '../run/rounds';
import { RunStatus } from '../run/status';
import { StudyPaper } from '../study/paper';

export function StudyPage({ run }: { run: OpenRun }): JSX.Element {
  const { view } = run.playback;
  const end = run.playback.latestData('fedbus.model.published')?.fit?.study;
  return (
    <div class="fit-page">
      <RunStatus run={run} />
      {end ? <StudyPaper run={run} digest={end.result.sha256} /> : <Sites run={run} />}
      {!end && view.finished_at === null && <CurrentRound run={run} round={currentRound(view)} />}
      <Privacy view={view} />
      <Rounds run={run} />
    </div>
  );
}
