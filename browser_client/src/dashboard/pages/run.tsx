/** The page of one run. It begins with whether the run works and how good its model is, and the details follow. */
import type { JSX } from 'preact';
import { areComparable, keptRounds, scoredRounds } from '../../runs/best';
import type { ClassResults } from '../../runs/details';
import { currentRound, roundsDone } from '../../runs/run_view';
import { useRunName } from '../context';
import type { Loadable } from '../loading';
import type { OpenRun } from '../model';
import { Classes } from '../parts/classes';
import { Confusion } from '../parts/confusion';
import { Doubts } from '../parts/doubts';
import { Downloads } from '../parts/downloads';
import { ReservedCards } from '../parts/elements';
import { hasPhotos, RunPhotos } from '../parts/photos';
import { Privacy } from '../parts/privacy';
import { Sites } from '../parts/sites';
import { UserResults } from '../parts/user_results';
import { About } from '../run/about';
import { Clients } from '../run/clients';
import { CurrentRound } from '../run/current_round';
import { Quality } from '../run/quality';
import { Rounds } from '../run/rounds';
import { RunStatus } from '../run/status';
import { VisitorList } from '../run/visitor_list';
import { YourPages } from '../run/your_pages';
import { useDetails } from '../run_objects';
import { useSections } from '../sections';

export function RunPage({ run }: { run: OpenRun }): JSX.Element {
  const name = useRunName();
  const { view, isLive } = run.playback;
  const details = useDetails(run);
  const sections = useSections(5);
  // The results by class can change the leading figure, so wait for the first ones.
  const isSettled = details.value !== null || !details.isLoading;
  const hasDownloads = (view.finished_at !== null || view.has.shared_model) && roundsDone(view) > 0;
  return (
    <>
      <RunStatus run={run} />
      <Doubts run={run} details={details.value} />
      {isSettled ? <Quality run={run} details={details.value} /> : <div class="card quality" aria-busy="true" />}
      {sections > 1 && view.has.shared_model && <YourPages run={run} />}
      {sections > 1 && isLive && hasPhotos(run) && <RunPhotos key={name} run={run} />}
      {sections > 2 && (
        <>
          {view.real_users.size > 0 && <Sites run={run} />}
          <Privacy view={view} />
          <div class="columns even">
            <CurrentRound run={run} round={currentRound(view)} />
            <About run={run} />
          </div>
        </>
      )}
      {sections > 3 && (
        <>
          <Rounds run={run} />
          {view.has.places && <VisitorList run={run} />}
          <Breakdown run={run} loaded={details} />
        </>
      )}
      {sections > 4 && view.has.labels && <Clients view={view} />}
      {sections > 4 && hasDownloads && <Downloads run={run} />}
    </>
  );
}

/** The results by class and by user. */
function Breakdown({ run, loaded }: { run: OpenRun; loaded: Loadable<ClassResults> }): JSX.Element {
  const { view } = run.playback;
  const { value: details, isLoading } = loaded;
  const isCompared = keptRounds(view).length > 1;
  return (
    <>
      {details !== null && isCompared && !areComparable(view, 0, scoredRounds(view).at(-1)!.round) && (
        <p class="lead">Other sites measured the base model than the latest one, so the changes below are rough.</p>
      )}
      {isCompared && details === null && isLoading && <ReservedCards />}
      <div class="columns even">
        {details !== null && (isCompared || view.status === 'completed') && view.has.classes && (
          <Classes run={run} details={details} />
        )}
        {details !== null && isCompared && <Confusion details={details} hasClasses={view.has.classes} />}
      </div>
      {isCompared && view.has.labels && <UserResults run={run} details={details} isLoading={isLoading} />}
    </>
  );
}
