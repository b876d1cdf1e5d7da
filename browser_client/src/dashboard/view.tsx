/** Chooses the page for the current URL. Until a page's run or code has loaded, it shows a notice instead. */
import type { JSX } from 'preact';
import { listedContents } from '../runs/contents';
import { RunName, useModel } from './context';
import { counted } from './format';
import { useLoaded } from './loading';
import { FILE_SUFFIX, isMissing, type OpenRun, titleOf } from './model';
import { AuditPage } from './pages/audit';
import { ComparePage } from './pages/compare';
import { EventsPage } from './pages/events';
import { FitPage } from './pages/fit';
import { NewRunPage } from './pages/new_run';
import { PooledPage } from './pages/pooled';
import { RoundPage } from './pages/round';
import { RunPage } from './pages/run';
import { RunsPage } from './pages/runs';
import { SettingsPage } from './pages/settings';
import { StudyPage } from './pages/study';
import { SweepPage } from './pages/sweep';
import { TrainPage } from './pages/train';
import { UserPage } from './pages/user';
import { Link } from './parts/elements';
import { Heading, Notice } from './parts/heading';
import { hrefOf, type Route } from './route';
import { DeletionPage } from './run/deletion';

/** A run with more events takes a noticeable time to load, so the notice counts them. */
const MANY_EVENTS = 1_000;

export function View({ route }: { route: Route }): JSX.Element {
  const dashboard = useModel();
  const { visitedRun, tab, runList, link, isOnlyTraining } = dashboard;
  if (isOnlyTraining && route.view !== 'own') route = { view: 'train' };
  if (['train', 'own'].includes(route.view) && dashboard.mayNot('tasks')) return <OnlyWatching />;
  switch (route.view) {
    case 'runs':
      return <RunsPage />;
    case 'compare':
      return <ComparePage names={route.runs} />;
    case 'sweep':
      return <SweepPage />;
    case 'new':
      return <NewRunPage key={hrefOf(route)} route={route} />;
    case 'train': {
      // The page "Take part" has two forms. `TrainPage` trains on the server's examples, and `OwnView` lets the person
      // act as a website's visitor. The choice needs the list of runs, so wait for it unless the connection has failed.
      const awaitsRuns = runList === null && ['connecting', 'open'].includes(link.state);
      if (awaitsRuns) return <Notice title="Take part">Loading …</Notice>;
      // A tab that is already training stays on `TrainPage`, because the button to pause is there.
      if (visitedRun === null || tab?.participation?.view.running) return <TrainPage />;
      return <OwnView isVisit />;
    }
    case 'own': {
      const run = route.first ?? visitedRun;
      if (run !== null && run === visitedRun) return <OwnView isVisit />;
      // Any other run with visitors can be joined only through its own link, which `TrainPage` explains.
      const takesVisitors = runList?.some((line) => line.run === run && listedContents(line).places);
      return takesVisitors ? <TrainPage /> : <OwnView isVisit={false} />;
    }
    case 'unknown':
      return (
        <Notice title="Nothing found">
          The dashboard has no view at the address {route.address}. <Link to={{ view: 'runs' }}>All runs</Link>
        </Notice>
      );
    default:
      // All remaining views belong to one run. The key resets their state when the run changes.
      return <RunRoute key={route.run} route={route} />;
  }
}

const OnlyWatching = (): JSX.Element => (
  <Notice title="Take part">
    Your token allows watching runs, but not training. Ask the operator for a training token:{' '}
    <code>fedbus token create --role train</code>
  </Notice>
);

/** Load and show the page for the person's own examples. With `isVisit`, it is the one that a run's visitors see. */
function OwnView({ isVisit }: { isVisit: boolean }): JSX.Element {
  const { tab } = useModel();
  const { value, problem } = useLoaded(tab && String(isVisit), async () => ({ Page: await tab!.loadOwnPage(isVisit) }));
  if (value !== null) return <value.Page />;
  let text = 'Loading …';
  if (tab === null) text = 'This file has no gateway, so it cannot train on your examples.';
  else if (problem !== '') text = `This view failed to load: ${problem}. Reload the dashboard.`;
  return <Notice title="Your own examples">{text}</Notice>;
}

/** Open the run in the URL, and show its page once all its events are read. */
function RunRoute({ route }: { route: Extract<Route, { run: string }> }): JSX.Element {
  const dashboard = useModel();
  const deletion = dashboard.deletions.get(route.run);
  if (deletion !== undefined) return <DeletionPage run={route.run} deletion={deletion} />;
  const run = dashboard.run(route.run);
  if (isMissing(run)) return <Notice title={titleOf(route.run)}>{whyMissing(run, route.run)}</Notice>;
  const { isRead, entries, view } = run.playback;
  if (!isRead || view.started_at === null) {
    return (
      <>
        <Heading title={titleOf(route.run)} />
        <p class="lead" role="status">
          Loading the run …
          {entries.length > MANY_EVENTS && <span aria-live="off"> {counted(entries.length)} events so far</span>}
        </p>
      </>
    );
  }
  return (
    <RunName.Provider value={route.run}>
      <PageOfRun route={route} run={run} />
    </RunName.Provider>
  );
}

function whyMissing(run: OpenRun, name: string): string {
  // Only a dashboard with a gateway has a feed of events. It marks the names of runs from files with a suffix.
  if (run.feed === null) return 'The opened files contain no run with this name.';
  if (name.endsWith(FILE_SUFFIX)) {
    return 'This run came from a file, which has to be opened again after a reload. Drop the file here.';
  }
  return 'This gateway has no run with this name. It may have been deleted.';
}

function PageOfRun({ route, run }: { route: Extract<Route, { run: string }>; run: OpenRun }): JSX.Element {
  const showsUsers = !['settings', 'events'].includes(route.view);
  if (useModel().isViewer && run.feed !== null && showsUsers) return <PooledPage run={run} />;
  switch (route.view) {
    case 'run':
      if (run.playback.view.has.study) return <StudyPage run={run} />;
      return run.playback.view.has.coefficients ? <FitPage run={run} /> : <RunPage run={run} />;
    case 'round':
      return <RoundPage run={run} number={route.round} />;
    case 'user':
      return <UserPage run={run} round={route.round} user={route.user} />;
    case 'audit':
      return <AuditPage run={run} round={route.round} user={route.user} />;
    case 'events':
      return <EventsPage run={run} filter={route.filter} sequence={route.sequence} />;
    case 'settings':
      return <SettingsPage run={run} />;
  }
}
