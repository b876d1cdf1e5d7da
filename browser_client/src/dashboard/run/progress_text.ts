/** Says in a few words how far a run has come. */
import { absentHelpers } from '../../runs/privacy';
import { awaitedUsers } from '../../runs/real_users';
import { awaitedHelpers, type RoundView } from '../../runs/round_view';
import { roundsDone, roundsNeeded, type RunView } from '../../runs/run_view';
import { NO_LAST_ROUND } from '../../schemas/generated/events';
import { NAMES_IN_A_LINE, shortList } from '../format';
import { wordingOf } from '../wording';

/** Format the completed rounds: "3 / 10". A run that needed fewer than planned has only their number. */
export function roundsText(view: RunView): string {
  // Without `interim_models`, the run iterates until it converges, so its planned rounds are only an upper limit.
  const isOpenEnded = !view.has.interim_models || view.has.rounds_on_request || view.rounds_planned === NO_LAST_ROUND;
  if (isOpenEnded || roundsNeeded(view) < view.rounds_planned) return String(roundsDone(view));
  return `${roundsDone(view)} / ${view.rounds_planned}`;
}

const CLOSE_REASONS: ReadonlyMap<string, string> = new Map([
  ['all', 'all updates arrived'],
  ['quorum', 'enough updates arrived'],
  ['operator', 'an administrator closed it'],
  ['deadline', 'the deadline passed'],
  ['period', 'the period ended'],
]);

/** Explain why a round closed or failed. Events have a code for a closed round, and a sentence for a failed one. */
export const endReason = (reason: string): string => CLOSE_REASONS.get(reason) ?? reason;

/** Describe what the run is doing. `round` is the one that was planned last. */
export function statusText(view: RunView, round: RoundView | null): string {
  if (view.finished_at !== null) return 'ended';
  if (view.status === 'labelling') return 'labelling the examples';
  const helpers = round === null ? absentHelpers(view) : awaitedHelpers(round);
  if (helpers.length > 0) {
    const named = `the ${helpers.length === 1 ? 'helper' : 'helpers'} ${helpers.join(', ')}`;
    return round === null ? `waiting for ${named} to join` : `round ${round.round} waits for ${named}`;
  }
  if (round === null) return view.status === 'waiting' ? 'round 1 has not been started' : 'planning round 1';
  if (round.planned_at === null) return `planning round ${round.round}`;
  return plannedRoundText(view, round);
}

/** Describe the stage of a planned round: it collects updates, combines them into a model, and has that evaluated. */
function plannedRoundText(view: RunView, round: RoundView): string {
  const name = `round ${round.round}`;
  const hasModel = round.model !== null;
  // The rounds in `taken_out` collect no updates.
  if (view.visitors?.choice.taken_out.has(round.round) && !hasModel) return 'taking labels out';
  if (view.has.rounds_on_request && round.isDropped) return `${name} has made no model`;
  const awaitedSites = shortList(awaitedUsers(view, hasModel ? 'scores' : 'update'), NAMES_IN_A_LINE);
  if (awaitedSites !== '') return `${name} waits for ${hasModel ? 'the scores of ' : ''}${awaitedSites}`;
  if (view.has.rounds_on_request && hasModel) return `the model of ${name} is ready`;
  if (round.ended_at === null) return wordingOf(view.has).collecting(round, view);
  // A run with visitors goes on after a failed round, and need not evaluate its models.
  if (view.has.places && (round.failed || hasModel)) return `${name} has ended`;
  if (view.has.study && hasModel) return `${name} has ended`;
  return hasModel ? `evaluating the model of ${name}` : `combining the updates of ${name}`;
}
