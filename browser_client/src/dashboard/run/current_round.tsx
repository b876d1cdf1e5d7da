/** The progress of a round, or of the labelling before the first one. */
import type { JSX } from 'preact';
import { about } from '../../runs/durations';
import { timeLeft } from '../../runs/pace';
import { absentHelpers } from '../../runs/privacy';
import { countedUpdates, rejectedTasks, type RoundView } from '../../runs/round_view';
import type { RunView } from '../../runs/run_view';
import { useModel, useRunName } from '../context';
import { counted, quantity } from '../format';
import type { OpenRun } from '../model';
import { Bar, Card, ExternalText, Link } from '../parts/elements';
import { UserGrid } from '../parts/user_grid';
import { endReason } from './progress_text';

/** The card on a run's page. `round` is null until the first round is planned. */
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
      <RoundProgress run={run} round={round} />
      {view.real_users.size > 0 && view.finished_at === null && <p class="lead">{patienceOf(round)}</p>}
      <UserGrid run={run} round={round} />
    </Card>
  );
}

/** Say how long a round waits for sites. */
function patienceOf({ quorum, users }: RoundView): string {
  if (quorum >= users) return 'This round needs the answer of every site, and waits for it.';
  return (
    `This round needs the answers of ${quantity(quorum, 'sites')}. It then goes on without those that have refused, ` +
    'cannot take part, or stay away or undecided for too long.'
  );
}

/** Describe when the first round of a run starts. */
function beforeRounds(view: RunView): string {
  const { finished_at, rounds } = view;
  if (finished_at !== null) return 'The run ended before its first round.';
  // `rounds` contains round 1 as soon as it is requested.
  if (rounds.size > 0 && absentHelpers(view).length > 0) return 'Round 1 needs all helpers to join.';
  if (rounds.size > 0) return `Round 1 starts automatically${view.has.labels ? ' after that' : ''}.`;
  return 'An administrator has to start round 1.';
}

/** Show how many updates of the round have arrived, how many it needs, and the expected time until then. */
export function RoundProgress({ run, round }: { run: OpenRun; round: RoundView }): JSX.Element {
  const dashboard = useModel();
  const now = dashboard.timeOf(run.playback);
  const isNow = run.feed !== null && run.playback.isLive;
  const hasObstacle = isNow && dashboard.obstaclesOf(run.playback.run).length > 0;
  const received = countedUpdates(round);
  // Nobody can tell when sites or visitors will answer, so only simulated users get an estimate.
  const isForeseeable = round.ended_at === null && round.has.labels && !hasObstacle;
  const left = isForeseeable ? timeLeft(run.playback.view, now).round : null;
  // A failure that has ended the run is explained further up on the page, so this line omits its reason.
  const hasFailed = round.failed && !round.isDropped;
  const rejected = rejectedTasks(round).length;
  // In an asynchronous run, a closed round leaves its missing updates to the next one.
  const hasOpenTasks = round.leavesLate && (round.missing ?? 0) > 0;
  return (
    <>
      <Bar
        label="updates of the round"
        share={received / Math.max(1, round.users)}
        mark={round.quorum / Math.max(1, round.users)}
      />
      <p class="lead">
        {counted(received)} of {quantity(round.users, 'updates')} accepted
        {round.quorum < round.users && `, ${counted(round.quorum)} needed`}
        {rejected > 0 && (
          <>
            , <b data-tone="loss">{rejected} rejected</b>
          </>
        )}
        {left !== null && ` · ${about(left)} to go`}
        {hasFailed && ' · failed'}
        {round.ended !== '' && !hasFailed && (
          <>
            {round.isDropped ? ' · dropped: ' : ' · closed: '}
            <ExternalText>{endText(round, received)}</ExternalText>
            {hasOpenTasks && `, ${quantity(round.missing!, 'tasks')} still open`}
          </>
        )}
      </p>
    </>
  );
}

/** Put the reason why the round has ended (`round.ended`) into words. */
function endText(round: RoundView, received: number): string {
  // The reason `all` normally reads "all updates arrived". But a round also closes with it after it has stopped waiting
  // for absent sites.
  const lacksUpdates = round.ended === 'all' && !round.has.labels && received < round.users;
  return lacksUpdates ? 'no further update was awaited' : endReason(round.ended);
}
