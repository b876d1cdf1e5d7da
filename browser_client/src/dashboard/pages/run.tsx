/** One run: the quality of its model, the progress of the current round, and its clients. */
import type { JSX } from 'preact';
import { areComparable, bestRound, keptRounds, scoredRounds } from '../../runs/best';
import { hasEvaluations } from '../../runs/contents';
import { isNamed, valueIn } from '../../runs/criterion';
import { displayName } from '../../runs/details';
import { about, duration, formatSeconds } from '../../runs/durations';
import { timeLeft } from '../../runs/pace';
import { absentHelpers } from '../../runs/privacy';
import { countedUpdates, rejectedTasks, type RoundView } from '../../runs/round_view';
import {
  currentRound,
  measuresOwn,
  ownAccuracyByRound,
  roundsDone,
  roundsNeeded,
  type RunView,
} from '../../runs/run_view';
import { settingsOf } from '../../runs/settings_table';
import { roundSeconds } from '../../runs/timing';
import { runStartOf, useDetails, useManifest, useModel, useRunName, useSections } from '../context';
import {
  asSentence,
  capital,
  counted,
  currentTask,
  endReason,
  megabytes,
  NONE,
  percent,
  quantity,
  roundName,
  runTime,
  shortList,
  statusText,
  toDecimals,
} from '../format';
import { errorText, furtherCriterion, metricBy, metricOf, reportedCriteria, thingsOf } from '../metric';
import type { OpenRun } from '../model';
import { Curves } from '../parts/charts';
import { Classes, Confusion } from '../parts/classes';
import { Doubts } from '../parts/doubts';
import { Downloads } from '../parts/downloads';
import { Banner, Bar, Card, Chip, ExternalText, Heading, Link, ReservedCards } from '../parts/elements';
import { Headline } from '../parts/headline';
import { ManageRun } from '../parts/manage_run';
import { hasPhotos, RunPhotos } from '../parts/photos';
import { epsilonText, MaskedChip, Privacy } from '../parts/privacy';
import { Sites, useConnections } from '../parts/sites';
import { Table, useFirstRows, usePage } from '../parts/tables';
import { UserGrid } from '../parts/user_grid';
import { UserResults } from '../parts/user_results';
import { Visitors } from '../parts/visitors';
import { EventList } from './events';

/** Number of events on the card “Latest events”. */
const LATEST_EVENTS = 8;
/** Number of rounds on a page of their table. A keyboard has to pass the link of each. */
const ROUNDS_PER_PAGE = 10;
/** With more classes than this, the first few say nothing about the data. */
const MAX_NAMED_CLASSES = 100;

export function RunPage({ run }: { run: OpenRun }): JSX.Element {
  const name = useRunName();
  const { playback } = run;
  const { view } = playback;
  const round = currentRound(view);
  const { value: details, isLoading } = useDetails(run);
  const isCompared = keptRounds(view).length > 1;
  const sections = useSections(5);
  return (
    <>
      <RunHeading run={run} />
      <Subject run={run} />
      <Doubts run={run} details={details} />
      <Ended view={view} />
      <div class="overview">
        <Headline view={view} details={details} />
        <Privacy view={view} />
        {playback.isLive && hasPhotos(run) && <RunPhotos key={name} run={run} />}
        <div class="columns wide-first">
          {sections > 1 &&
            (view.has.held_out || view.base !== null ? (
              <Curves view={view} />
            ) : view.visitors ? (
              <Visitors view={view} />
            ) : (
              <NoScores run={run} />
            ))}
          {sections > 2 && <CurrentRound run={run} round={round} />}
        </div>
      </div>
      {sections > 3 && (
        <>
          {view.real_users.size > 0 && <Sites run={run} />}
          {view.visitors && view.has.held_out && <Visitors view={view} />}
          {(view.finished_at !== null || view.visitors) && roundsDone(view) > 0 && <Downloads run={run} />}
          <Rounds view={view} />
          {details !== null && isCompared && !areComparable(view, 0, scoredRounds(view).at(-1)!.round) && (
            <p class="lead">Other sites measured the base model than the latest one, so the changes below are rough.</p>
          )}
          {isCompared && details === null && isLoading && <ReservedCards />}
          <div class="columns">
            {details !== null && (isCompared || view.status === 'completed') && view.has.classes && (
              <Classes run={run} details={details} />
            )}
            {details !== null && isCompared && <Confusion details={details} hasClasses={view.has.classes} />}
          </div>
          {isCompared && view.has.labels && <UserResults run={run} details={details} isLoading={isLoading} />}
        </>
      )}
      {sections > 4 && (
        <div class="columns">
          {view.has.labels && <Clients view={view} />}
          <LatestEvents run={run} />
        </div>
      )}
    </>
  );
}

export function LatestEvents({ run: { playback } }: { run: OpenRun }): JSX.Element {
  const name = useRunName();
  const latest = playback.entries.slice(Math.max(0, playback.position - LATEST_EVENTS), playback.position);
  return (
    <Card
      title="Latest events"
      aside={<Link to={{ view: 'events', run: name, filter: '', sequence: null }}>All events</Link>}
    >
      <EventList entries={latest.reverse()} />
    </Card>
  );
}

/** Say why a run of real users has no pooled scores. */
function NoScores({ run: { playback } }: { run: OpenRun }): JSX.Element {
  const failure = playback.latestData('fedbus.evaluation.failed');
  const pending =
    playback.view.finished_at === null
      ? 'The curves begin when every site has measured the base model or is excused.'
      : 'The run ended before all sites had measured a model.';
  return (
    <Card title="Scores" id="no-scores">
      <p class="lead">
        <ExternalText>
          {failure ? `${asSentence(failure.reason)} Training does not need scores.` : pending}
        </ExternalText>
      </p>
    </Card>
  );
}

export function RunHeading({ run }: { run: OpenRun }): JSX.Element {
  const name = useRunName();
  const model = useModel();
  const { view } = run.playback;
  const now = model.timeOf(run.playback);
  const seconds =
    view.started_at === null
      ? null
      : ((view.finished_at ? Date.parse(view.finished_at) : now) - Date.parse(view.started_at)) / 1000;
  const connections = useConnections(run);
  // Nobody knows when an absent site returns.
  const areAllThere = [...view.real_users].every(
    ([user, { joined }]) => joined?.problem === null && connections.get(user) === 'connected',
  );
  const left = areAllThere && !view.has.fit ? timeLeft(view, now).run : null;
  return (
    <Heading title={name}>
      <Chip kind={view.status}>{view.status}</Chip>
      {view.simulated !== null && <Chip kind="simulated">simulated</Chip>}
      {view.has.budget && <MaskedChip />}
      {view.attack !== null && (
        <Chip kind="attack">
          <ExternalText>{view.attack}</ExternalText> by {quantity(view.attackers.size, 'users')}
        </Chip>
      )}
      {!run.playback.isLive && <Chip kind="past">as it was at {runTime(view.last_at!, view.started_at!)}</Chip>}
      {run.feed === null && model.api !== null && <Chip kind="file">from a file</Chip>}
      <span class="soft">
        <ExternalText>{statusText(view, currentRound(view))}</ExternalText>
        {seconds !== null &&
          `${view.finished_at === null ? (view.has.visitors ? ' · the run is open for' : ' ·') : ' after'} ${duration(seconds)}`}
        {left !== null && `, ${view.has_stop_rule ? 'at most ' : ''}${about(left)} to go`}
        {view.simulated?.devices && (
          <>
            {' '}
            · virtual time: <ExternalText>{view.simulated.devices}</ExternalText>
          </>
        )}
      </span>
      <span class="actions">
        {run.feed !== null && view.has.images && view.has.labels && (
          <Link to={{ view: 'own', first: name }}>Try a photo</Link>
        )}
        <Link to={{ view: 'settings', run: name }}>Settings</Link>
        {run.feed !== null && run.playback.isLive && <ManageRun run={run} />}
      </span>
    </Heading>
  );
}

/** Name the model, the data, the source of the labels and the strategy. */
function Subject({ run }: { run: OpenRun }): JSX.Element {
  const { kind, users, has } = run.playback.view;
  const { value: manifest } = useManifest(run);
  const settings = settingsOf(runStartOf(run));
  const classes = has.named_classes ? manifest?.model.classes : undefined;
  const names =
    classes &&
    (classes.length > MAX_NAMED_CLASSES
      ? `${counted(classes.length)} classes`
      : shortList(classes.map(displayName), 3));
  const noise = Number(settings.get('labelling.error_rate') ?? 0);
  const facts = {
    Model: manifest?.name ?? (((!has.labels || kind === 'code') && has.subject) || NONE),
    Data: `${thingsOf(kind)} ${has.labels ? `of ${quantity(users, 'users')}` : has.visitors ? 'that visitors keep' : `that stay at ${quantity(users, 'sites')}`}${names ? ` (${names})` : ''}`,
    Labels: noise > 0 ? `${percent(noise)} wrong on purpose` : settings.get('labelling.model'),
    Strategy: settings.get('strategy'),
  };
  return (
    <p class="lead subject-line" id="subject">
      {Object.entries(facts).map(
        ([name, value]) =>
          value && (
            <span key={name}>
              {name}: <ExternalText>{value}</ExternalText>
            </span>
          ),
      )}
    </p>
  );
}

/** Explain why a run ended before its last round or missed its target, with a link to a failed round. */
export function Ended({ view }: { view: RunView }): JSX.Element | null {
  const name = useRunName();
  const done = roundsDone(view);
  if (roundsNeeded(view) < view.rounds_planned || (view.has_stop_rule && view.status === 'completed')) {
    return (
      <p class="banner" data-kind="done" id="ended">
        <b>The run is complete {done === 0 ? 'without any round' : `after ${quantity(done, 'rounds')}`}.</b>{' '}
        {view.reason !== '' && <ExternalText>{asSentence(view.reason)}</ExternalText>}
        {view.has_stop_rule &&
          view.base_halves !== null &&
          ' The result is measured on the report half, which took no part in stopping.'}
      </p>
    );
  }
  if (view.status !== 'failed' && view.status !== 'cancelled') return null;
  const failed = [...view.rounds.values()].find((round) => round.failed && !round.isDropped);
  return (
    <Banner id="ended">
      <b>The run {view.status === 'failed' ? 'failed' : 'was cancelled'}.</b> <ExternalText>{view.reason}</ExternalText>{' '}
      {failed !== undefined && (
        <Link to={{ view: 'round', run: name, round: failed.round }}>Details of round {failed.round}</Link>
      )}
    </Banner>
  );
}

export function CurrentRound({ run, round }: { run: OpenRun; round: RoundView | null }): JSX.Element {
  const name = useRunName();
  const { view } = run.playback;
  if (round === null && !view.has.labels) {
    return (
      <Card title="Round 1">
        <p class="lead">{beforeRounds(view)}</p>
      </Card>
    );
  }
  if (round === null) {
    const done = view.labelled.size;
    return (
      <Card title="Labels">
        <Bar label="users labelled" share={view.users === 0 ? 0 : done / view.users} />
        <p class="lead">
          The examples of {done} of {quantity(view.users, 'users')} are labelled. {beforeRounds(view)}
        </p>
        <UserGrid run={run} round={round} />
      </Card>
    );
  }
  return (
    <Card
      title={`Round ${round.round}`}
      aside={<Link to={{ view: 'round', run: name, round: round.round }}>Round details</Link>}
    >
      <Quorum run={run} round={round} />
      {view.real_users.size > 0 && view.finished_at === null && (
        <p class="lead">
          A round waits for every site. Once it has its quorum, it excuses those that have a problem, are revoked, or
          stay away for too long.
        </p>
      )}
      <UserGrid run={run} round={round} />
    </Card>
  );
}

/** Describe when the first round of a run starts. */
function beforeRounds(view: RunView): string {
  const { finished_at, rounds } = view;
  if (finished_at !== null) return 'The run ended before its first round.';
  if (rounds.size > 0 && absentHelpers(view).length > 0) return 'Round 1 needs all helpers to join.';
  if (rounds.size > 0) return `Round 1 starts automatically${view.has.labels ? ' after that' : ''}.`;
  return 'An administrator has to start round 1.';
}

/** Show how many updates of the round have arrived, how many it needs, and the expected time until then. */
export function Quorum({ run, round }: { run: OpenRun; round: RoundView }): JSX.Element {
  const now = useModel().timeOf(run.playback);
  const received = countedUpdates(round);
  const left = round.ended_at === null && round.has.labels ? timeLeft(run.playback.view, now).round : null;
  const rejected = rejectedTasks(round).length;
  return (
    <>
      <Bar
        label="updates of the round"
        share={received / Math.max(1, round.users)}
        mark={round.quorum / Math.max(1, round.users)}
      />
      <p class="lead">
        {counted(received)} of{' '}
        {round.has.visitors
          ? `${quantity(round.users, 'places')} taken`
          : `${quantity(round.users, 'updates')} accepted`}
        , {counted(round.quorum)} needed (quorum)
        {rejected > 0 && (
          <>
            , <b data-tone="loss">{rejected} rejected</b>
          </>
        )}
        {left !== null && ` · ${about(left)} to go`}
        {round.ended !== '' && (
          <>
            {round.isDropped ? ' · dropped: ' : round.failed ? ' · failed: ' : ' · closed: '}
            <ExternalText>
              {round.ended === 'all' && !round.has.labels && received < round.users
                ? 'no further update was awaited'
                : endReason(round.ended)}
            </ExternalText>
            {round.leavesLate && (round.missing ?? 0) > 0 && `, ${quantity(round.missing!, 'tasks')} still open`}
          </>
        )}
      </p>
    </>
  );
}

export function Rounds({ view }: { view: RunView }): JSX.Element | null {
  const name = useRunName();
  // The next round can have been requested when a run completes early.
  const rounds = [...view.rounds.values()]
    .filter(({ round }) => round <= roundsNeeded(view))
    .sort((a, b) => b.round - a.round);
  const [shown, pager] = usePage(rounds, ROUNDS_PER_PAGE, (first, last) => `${first.round} to ${last.round}`);
  if (rounds.length === 0) return null;
  const longest = rounds.reduce((most, round) => Math.max(most, roundSeconds(round) ?? 0), 0);
  const best = view.has.fit ? null : bestRound(view);
  const metric = metricOf(view.kind);
  const own = ownAccuracyByRound(view);
  const things = thingsOf(view.kind);
  const { has, visitors } = view;
  const hasError = has.quantity && hasEvaluations(has);
  const further = furtherCriterion(view, scoredRounds(view).at(-1)?.score);
  const reported = has.held_out || view.base !== null ? reportedCriteria(view) : ([] as string[]);
  const named = reported.filter(isNamed);
  const hasExamples = has.user_figures && !visitors && !has.fit;
  const hasEpsilon = has.budget && !has.fit;
  const head = [
    'Round',
    further !== null && capital(metricBy(further, view.kind).name),
    reported.includes('accuracy') &&
      (has.classes && has.held_out
        ? {
            text: (
              <>
                <span>Held-out</span> {things}
              </>
            ),
            title: `Accuracy on held-out ${things}`,
          }
        : capital(metric.name)),
    measuresOwn(view) && {
      text: `Own ${things}`,
      title: `Accuracy on the users' own ${things}. The next round measures it.`,
    },
    hasError && { text: 'Mean error', title: 'Mean absolute error on held-out examples, in the unit of the label' },
    has.backdoor && {
      text: 'Backdoor',
      title: 'Images with the patch that the model takes for the target class of the backdoor',
    },
    reported.includes('loss') && 'Loss',
    ...named.map((each) => metricBy(each, view.kind).name),
    view.pooled.size > 0 && {
      text: 'Scored at',
      title: has.fit
        ? 'Sites in the pooled score'
        : 'Only rounds with the same sites as the newest one compete for the best',
    },
    ...(visitors?.counts(0) ?? []).map(([label]) => capital(label)),
    visitors ? 'Places' : 'Updates',
    'Rejected',
    hasExamples && {
      text: 'Trained on',
      title: has.labels ? 'Examples that training processed, including augmented copies' : 'Examples of the sites',
    },
    hasEpsilon && 'ε so far',
    { text: 'MB up', title: 'Megabytes that all users together sent' },
    { text: 'MB down', title: 'Megabytes that all users together received' },
    'Duration',
  ];
  const row = (round: RoundView): JSX.Element => {
    const seconds = roundSeconds(round);
    const rejected = rejectedTasks(round).length;
    const origin = visitors?.went_back.get(round.round);
    const pooled = view.pooled.get(round.round);
    const cost = view.cost.rounds.get(round.round);
    return (
      <tr key={round.round}>
        <th scope="row">
          <Link to={{ view: 'round', run: name, round: round.round }}>Round {round.round}</Link>{' '}
          {round.isDropped && <Chip kind="unfinished">dropped</Chip>}
          {origin !== undefined && <small>back to {roundName(origin)}</small>}
          {round.round === best?.round && (
            <span
              title={`by ${metricBy(view.best_by, view.kind).name} on ${best.halves ? 'half of ' : ''}the held-out ${things}`}
            >
              <Chip kind="best">best</Chip>
            </span>
          )}
        </th>
        {further !== null && <td>{metricBy(further, view.kind).text(valueIn(round.score, further, view.best_by))}</td>}
        {reported.includes('accuracy') && (
          <td>{round.failed && !round.isDropped ? 'failed' : metric.text(round.score?.accuracy ?? null)}</td>
        )}
        {measuresOwn(view) && <td>{own.has(round.round) ? metric.text(own.get(round.round)!) : ''}</td>}
        {hasError && <td>{errorText(round.score?.mean_absolute_error)}</td>}
        {has.backdoor && <td>{metric.text(round.score?.backdoor ?? null)}</td>}
        {reported.includes('loss') && <td>{toDecimals(valueIn(round.score, 'loss', view.best_by), 3)}</td>}
        {named.map((each) => (
          <td key={each}>{toDecimals(valueIn(round.score, each, view.best_by), 3)}</td>
        ))}
        {view.pooled.size > 0 && <td title={pooled?.join(', ')}>{pooled ? quantity(pooled.length, 'sites') : NONE}</td>}
        {visitors?.counts(round.round).map(([label, count]) => (
          <td key={label}>{counted(count)}</td>
        ))}
        <td>
          {countedUpdates(round)} / {round.users}
        </td>
        <td data-tone={rejected > 0 ? 'loss' : undefined}>{rejected}</td>
        {hasExamples && <td>{counted(round.trained_images)}</td>}
        {hasEpsilon && <td>{round.privacy && epsilonText(round.privacy.epsilon)}</td>}
        <td>{cost ? megabytes(cost.bytes_up) : NONE}</td>
        <td>{cost ? megabytes(cost.bytes_down) : NONE}</td>
        <td class="time">
          <span style={{ width: `${longest === 0 || seconds === null ? 0 : (100 * seconds) / longest}%` }} />
          <b>{seconds === null ? whyNoDuration(view, round) : formatSeconds(seconds)}</b>
        </td>
      </tr>
    );
  };
  return (
    <Card title="Rounds" id="rounds" aside={pager}>
      <Table label="Rounds" class="rounds" head={head}>
        {shown.map(row)}
      </Table>
      <TotalCost view={view} />
    </Card>
  );
}

function TotalCost({ view: { cost, simulated, has } }: { view: RunView }): JSX.Element | null {
  if (cost.rounds.size === 0) return null;
  const { bytes_up, bytes_down, seconds } = cost.total;
  return (
    <p class="lead" id="cost">
      Cost of {quantity(cost.rounds.size, 'rounds')}: {megabytes(bytes_up)} MB up, {megabytes(bytes_down)} MB down, and{' '}
      {formatSeconds(seconds)}
      {simulated?.devices && ' of virtual time'}{' '}
      {has.visitors ? 'with the wait for visitors' : `without ${has.labels ? 'labelling and ' : ''}evaluation`}.
    </p>
  );
}

/** Describe a round that has no model. */
function whyNoDuration({ finished_at }: RunView, { failed, planned_at }: RoundView): string {
  if (failed) return NONE;
  if (finished_at !== null) return 'unfinished';
  return planned_at === null ? 'requested' : 'in progress';
}

/** Number of clients to show at first. */
const MAX_CLIENTS = 100;

/**
 * The clients that took part in a run and, until it ends, all that are connected to the gateway: their training engine,
 * updates, speed and current tasks.
 */
function Clients({ view }: { view: RunView }): JSX.Element {
  const connected = new Map(useModel().clients?.map((line) => [line.client, line]));
  const names = new Set([...view.clients.keys(), ...(view.finished_at === null ? connected.keys() : [])]);
  const rows = [...names].sort().map((name) => ({ name, seen: view.clients.get(name), line: connected.get(name) }));
  const [shown, more] = useFirstRows(rows, MAX_CLIENTS, 'clients');
  const speed = {
    text: 'Examples/s',
    title: 'Training examples per second of training time, including augmented copies',
  };
  return (
    <Card title="Clients" id="clients" aside={<span class="soft">{rows.length}</span>}>
      {rows.length === 0 ? (
        <p class="lead">
          {view.finished_at !== null ? (
            'No client submitted an update in this run.'
          ) : view.simulated !== null ? (
            'No simulated client has submitted an update yet.'
          ) : (
            <>
              There are no clients yet. <a href="#/train">Train in this tab</a>, or start a client in a terminal:{' '}
              <code>fedbus client --native 1</code>
            </>
          )}
        </p>
      ) : (
        <Table label="Clients" isTall head={['Client', 'Updates', view.has.user_figures && speed, 'Current tasks']}>
          {shown.map(({ name, seen, line }) => (
            <tr key={name}>
              <th scope="row">
                <ExternalText>{name}</ExternalText>
                <small>
                  <ExternalText>{seen?.engine || line?.engine || 'connected'}</ExternalText>
                </small>
              </th>
              <td>{seen?.updates ?? 0}</td>
              {view.has.user_figures && (
                <td>
                  {seen !== undefined && seen.train_s > 0 ? toDecimals(seen.trained_images / seen.train_s, 0) : NONE}
                </td>
              )}
              <td>
                {(seen && currentTask(view, seen)) || (line === undefined ? NONE : quantity(line.leases, 'tasks'))}
              </td>
            </tr>
          ))}
        </Table>
      )}
      {more}
    </Card>
  );
}
