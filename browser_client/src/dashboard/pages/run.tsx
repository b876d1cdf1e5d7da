/** The page of one run. It begins with whether the run works and how good its model is, and the details follow. */
import type { JSX } from 'preact';
import { areComparable, keptRounds, scoredRounds } from '../../runs/best';
import type { ClassResults } from '../../runs/details';
import { currentRound, roundsDone } from '../../runs/run_view';
import { useModel, useRunName } from '../context';
import type { Loadable } from '../loading';
import type { OpenRun } from '../model';
import { OwnerList } from '../owners/owner_list';
import { Classes } from '../parts/classes';
import { Confusion } from '../parts/confusion';
import { Doubts } from '../parts/doubts';
import { Downloads } from '../parts/downloads';
import { FoldsCards, ReservedCards } from '../parts/elements';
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
import { isNarrow } from '../screen';
import { useSections } from '../sections';

/** The page is drawn from the top in this many sections, one more in each frame, so that no frame takes long. */
const SECTION_COUNT = 5;

export function RunPage({ run }: { run: OpenRun }): JSX.Element {
  const name = useRunName();
  const { view, isLive } = run.playback;
  const details = useDetails(run);
  const drawnSections = useSections(SECTION_COUNT);
  // The results by class can change which score `Quality` shows first, so a placeholder stands in for it until they
  // have first loaded or failed.
  const isSettled = details.value !== null || !details.isLoading;
  const { places: hasVisitors, shared_model: servesWebPages, labels: hasDataOnServer } = view.has;
  const hasOwners = view.has.rounds_on_request;
  const hasSites = view.real_users.size > 0 && !hasOwners;
  const isOpen = view.finished_at === null;
  // A model that web pages or sites already use can be downloaded before the run ends.
  const isInUse = servesWebPages || view.has.rounds_on_request;
  const hasDownloads = (view.finished_at !== null || isInUse) && roundsDone(view) > 0;
  // The last round of a completed run is like any other, and has its own page. That of a failed run shows the cause.
  const isCompleted = view.status === 'completed';
  const foldsCards = view.finished_at !== null && isLive && isNarrow();
  return (
    <FoldsCards.Provider value={foldsCards}>
      <RunStatus run={run}>{hasOwners && isOpen && <OwnerList run={run} />}</RunStatus>
      <Doubts run={run} details={details.value} />
      {isSettled ? <Quality run={run} details={details.value} /> : <div class="card quality" aria-busy="true" />}
      <ReviewLink run={run} />
      {drawnSections > 1 && servesWebPages && <YourPages run={run} />}
      {drawnSections > 1 && isLive && hasPhotos(run) && <RunPhotos key={name} run={run} />}
      {drawnSections > 2 && (
        <>
          {hasSites && <Sites run={run} />}
          {hasOwners && !isOpen && <OwnerList run={run} />}
          <Privacy view={view} />
          <div class="columns even">
            {!isCompleted && !hasOwners && <CurrentRound run={run} round={currentRound(view)} />}
            <About run={run} />
          </div>
        </>
      )}
      {drawnSections > 3 && (
        <>
          <Rounds run={run} />
          {hasVisitors && <VisitorList run={run} />}
          <Breakdown run={run} loaded={details} />
        </>
      )}
      {drawnSections > 4 && hasDataOnServer && <Clients view={view} />}
      {drawnSections > 4 && hasDownloads && <Downloads run={run} />}
    </FoldsCards.Provider>
  );
}

/** The way to the review page, for an administrator of the gateway that has the run's photos. */
function ReviewLink({ run }: { run: OpenRun }): JSX.Element | null {
  const dashboard = useModel();
  const { has } = run.playback.view;
  if (!has.labeller || !has.images || run.feed === null || !dashboard.may('administration')) return null;
  const address = new URLSearchParams({ run: run.playback.run });
  const gateway = new URLSearchParams(location.search).get('gateway');
  if (gateway !== null) address.set('gateway', gateway);
  // In this tab, the page would end the tab's training.
  return (
    <a class="card card-link" id="review-labels" href={`review.html?${address}`} target="_blank">
      Review and correct the labels
    </a>
  );
}

/** The results by class, and by user if the server has the users' labels. */
function Breakdown({ run, loaded }: { run: OpenRun; loaded: Loadable<ClassResults> }): JSX.Element {
  const { view } = run.playback;
  const { value: details, isLoading } = loaded;
  // A comparison needs scores of the base model and of a later one.
  const hasComparison = keptRounds(view).length > 1;
  const showsUsers = hasComparison && view.has.labels && !view.has.untrained_base;
  return (
    <>
      {details !== null && hasComparison && !areComparable(view, 0, scoredRounds(view).at(-1)!.round) && (
        <p class="lead">Other sites measured the base model than the latest one, so the changes below are rough.</p>
      )}
      {hasComparison && details === null && isLoading && <ReservedCards />}
      <div class="columns even">
        {details !== null && (hasComparison || view.status === 'completed') && view.has.classes && (
          <Classes run={run} details={details} />
        )}
        {details !== null && hasComparison && <Confusion details={details} has={view.has} />}
      </div>
      {showsUsers && <UserResults run={run} details={details} isLoading={isLoading} />}
    </>
  );
}
