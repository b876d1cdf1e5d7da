/** The dialog in which an administrator steers an open run. It starts the next round, or ends the run. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { askFirst } from '../../ask_first';
import { duration } from '../../runs/durations';
import { currentRound, isBetweenRounds, type RunView } from '../../runs/run_view';
import { useModel } from '../context';
import { percent } from '../format';
import type { OpenRun } from '../model';
import { useCommands } from '../run/command';
import { DeleteRun } from '../run/deletion';
import { wordingOf } from '../wording';
import { Problem } from './elements';

/** The button that opens the dialog, or that deletes a run which has ended. */
export function ManageRun({ run }: { run: OpenRun }): JSX.Element | null {
  const { view } = run.playback;
  const dashboard = useModel();
  const dialog = useRef<HTMLDialogElement>(null);
  if (!dashboard.may('administration') || view.started_at === null) return null;
  if (view.finished_at !== null && dashboard.mayManage) return <DeleteRun run={run} />;
  return (
    <>
      <button type="button" class="quiet" id="steer" onClick={() => dialog.current!.showModal()}>
        Manage run
      </button>
      <dialog ref={dialog} aria-label={`Manage run ${view.run}`}>
        {dashboard.mayManage ? <RunCommands run={run} /> : <Unavailable />}
        <form method="dialog">
          <button class="quiet">Close</button>
        </form>
      </dialog>
    </>
  );
}

/** The button that ends a run which would otherwise stay open. */
export function EndRun({ run }: { run: OpenRun }): JSX.Element | null {
  const { isAllowed, isBusy, response, send } = useCommands(run);
  if (!isAllowed) return null;
  const end = async (): Promise<void> => {
    if (await askToEnd(run.playback.run)) await send('cancel', {});
  };
  return (
    <>
      <button type="button" class="quiet" disabled={isBusy} onClick={() => void end()}>
        End the run
      </button>
      {response?.isError && <Problem>{response.text}</Problem>}
    </>
  );
}

function askToEnd(run: string): Promise<boolean> {
  const details = 'An ended run cannot be continued, and its open round is lost. Its events and models are kept.';
  return askFirst({ title: `End run ${run}?`, details, action: 'End the run' });
}

export const CannotManage = (): JSX.Element => (
  <>
    This gateway cannot manage runs, because <code>FEDBUS_GATEWAY_OPERATOR_PASSWORD</code> is not set.
  </>
);

const Unavailable = (): JSX.Element => (
  <p>
    <CannotManage /> Use the commands <code>fedbus round start</code>, <code>fedbus run cancel</code> and{' '}
    <code>fedbus run delete</code> instead.
  </p>
);

/**
 * Return the round after the current one, and whether it was already requested. It is null if none can be requested.
 */
function nextRound(view: RunView): { readonly round: number; readonly isRequested: boolean } | null {
  const round = (currentRound(view)?.round ?? 0) + 1;
  // Any run can be started by requesting round 1. Later rounds cannot be adjusted in a run with visitors, or in a fit.
  const hasAdjustableRounds = view.has.pace && view.has.interim_models;
  const lastToRequest = hasAdjustableRounds ? view.rounds_planned : 1;
  if (round > lastToRequest) return null;
  // A round on request is meant to follow a review, and not the round before it.
  if (view.has.rounds_on_request && view.status === 'running') return null;
  // A request is the event `round.started`, even if the round still has to wait for the one before it.
  const requestedAt = view.rounds.get(round)?.started_at ?? null;
  return { round, isRequested: requestedAt !== null };
}

/** Show the settings with which the next round was requested. A null in the request keeps the run's setting. */
function RequestedRound({ run, round }: { run: OpenRun; round: number }): JSX.Element {
  const data = run.playback.latestData('fedbus.round.started', round)!;
  const wording = wordingOf(run.playback.view.has);
  const changes = [];
  if (data.fraction !== null) changes.push(`${percent(data.fraction)} of the users`);
  if (data.quorum !== null) changes.push(`a quorum of ${percent(data.quorum)}`);
  if (data.deadline_s !== null) changes.push(`${wording.deadline} of ${duration(data.deadline_s)}`);
  return (
    <p id="settled">
      Round {round} will start with {changes.length === 0 ? "the run's settings" : changes.join(', ')}.
    </p>
  );
}

/** Show the forms that request the next round and that cancel the run, below the gateway's response to the last one. */
function RunCommands({ run }: { run: OpenRun }): JSX.Element {
  const { view } = run.playback;
  const commands = useCommands(run);
  const [quorum, setQuorum] = useState('');
  const [deadline, setDeadline] = useState('');
  const [reason, setReason] = useState('');
  const { response } = commands;
  const following = nextRound(view);
  // This is the number of the round that can still be requested, or null.
  const next = following === null || following.isRequested ? null : following.round;
  const request = async (event: Event): Promise<void> => {
    event.preventDefault();
    const isAccepted = await commands.send('rounds', values);
    if (!isAccepted) return;
    // The values were for this round only.
    setQuorum('');
    setDeadline('');
  };
  const end = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (await askToEnd(view.run)) await commands.send('cancel', { reason });
  };
  const values = {
    round: next,
    ...(quorum === '' ? {} : { quorum: Number(quorum) }),
    ...(deadline === '' ? {} : { deadline_s: Number(deadline) }),
  };
  // The form also shows the same request as a command for the terminal.
  let options = '';
  if (quorum !== '') options += ` --quorum ${Number(quorum)}`;
  if (deadline !== '') options += ` --deadline ${deadline}`;
  const startsNow = next === 1 || isBetweenRounds(view);
  // A later round can be requested only once, so an empty form must not use that up.
  const isPointless = !startsNow && options === '';
  return (
    <>
      {response !== null && (
        <p class="banner" data-kind={response.isError ? 'problem' : 'done'} role="status" id="answer">
          {response.text}
        </p>
      )}
      {following?.isRequested && <RequestedRound run={run} round={following.round} />}
      {next !== null && (
        <form id="next-round" onSubmit={(event) => void request(event)}>
          <h2>Round {next}</h2>
          <p class="lead">
            {startsNow
              ? 'The round starts immediately.'
              : 'This round starts automatically. You can change these settings before it starts.'}
          </p>
          <label>
            Share of the updates that the round needs (quorum, up to 1)
            <input
              type="number"
              min="0.01"
              max="1"
              step="any"
              placeholder="run setting"
              value={quorum}
              onInput={(event) => setQuorum(event.currentTarget.value)}
            />
          </label>
          {view.has.pace && (
            <label>
              {wordingOf(view.has).deadlineLabel} (seconds)
              <input
                type="number"
                min="1"
                max="86400"
                placeholder="run setting"
                value={deadline}
                onInput={(event) => setDeadline(event.currentTarget.value)}
              />
            </label>
          )}
          <button type="submit" disabled={commands.isBusy || isPointless}>
            {startsNow ? `Start round ${next}` : `Apply to round ${next}`}
          </button>
          <p class="lead">
            <code>
              fedbus round start {view.run} --round {next}
              {options}
            </code>
          </p>
        </form>
      )}
      <form id="end-run" onSubmit={(event) => void end(event)}>
        <h2>End the run</h2>
        <p class="lead">The run is cancelled and clients stop training for it. You can then delete it.</p>
        <label>
          Reason
          <input
            type="text"
            maxLength={200}
            placeholder="optional, shown with the run"
            value={reason}
            onInput={(event) => setReason(event.currentTarget.value)}
          />
        </label>
        <button type="submit" class="danger" disabled={commands.isBusy}>
          End run {view.run}
        </button>
      </form>
    </>
  );
}
