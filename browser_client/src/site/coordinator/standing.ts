/** Derives a site's state in a run: its permission to send, its answer to the run, and the progress of its labels. */
import type { Photos, Scope } from './learner';
import type { Facts, Origin } from './memory';
import type { HeldSums, RunEvents } from './run_events';
import type { CoordinatorState, RunEnd, Sending } from './state';

export interface Situation {
  readonly site: string;
  readonly scope: Scope;
  readonly facts: Facts;
  /** Null until the feed was read. */
  readonly events: RunEvents | null;
  /** Null until they are loaded. */
  readonly photos: Photos | null;
}

export function decisionOf({ facts: { decision }, scope }: Situation): CoordinatorState['decision'] {
  if (decision === null) return 'undecided';
  if (!decision.isApproved) return 'withdrawn';
  return decision.digest === scope.digest ? 'approved' : 'undecided';
}

/**
 * Return whether the site has sent sums from elsewhere. Their groups are then unknown here, and the difference to other
 * groups of the same photos could show single ones. That holds even if this browser has formed groups meanwhile.
 */
export function lacksGroups({ facts, events }: Situation): boolean {
  const ownRounds = new Set(Object.values(facts.answered));
  return events?.submitted.some((round) => round > facts.otherPhotosUpTo && !ownRounds.has(round)) ?? false;
}

/** Return whether anything that depends on the photos may leave. */
export function mayRelease(situation: Situation): boolean {
  const isOpen = situation.events !== null && situation.events.finished === null;
  return isOpen && decisionOf(situation) === 'approved' && !lacksGroups(situation);
}

export function mayCompute(situation: Situation): boolean {
  return mayRelease(situation) && situation.photos !== null && !situation.photos.arePassing;
}

/** Return the `problem` with which the site should have joined. `told` is the present one. */
export function answerOf(situation: Situation, told: string | null): string | null {
  const { photos } = situation;
  const decision = decisionOf(situation);
  if (decision !== 'approved') return decision === 'withdrawn' ? 'declined' : 'undecided';
  // Unlike `few_photos`, this keeps the earlier sums in the model.
  if (lacksGroups(situation)) return 'held_back';
  if (photos === null || photos.arePassing) {
    if (told === 'few_photos' || told === 'held_back') return told;
    // A pass can take an hour, and the round should go on. Joins are limited, so this needs an open task.
    return photos !== null && situation.events?.owed ? 'held_back' : null;
  }
  return photos.areEnough ? null : 'few_photos';
}

export const heldSums = ({ events, facts }: Situation): HeldSums | null => (events ? events.held : facts.held);

/** Return where the sums that the coordinator holds come from, if this browser has sent them. */
export function heldOrigin(situation: Situation): Origin | null {
  const held = heldSums(situation);
  return (held && situation.facts.origins[held.round]) ?? null;
}

/**
 * Return whether the owner has asked to send labels that the coordinator still lacks. Labels that come after the sums
 * were computed need another request, or each of them would start a round.
 */
export function wishesToSend(situation: Situation): boolean {
  const { facts, photos } = situation;
  const origin = heldOrigin(situation);
  const isDone = origin !== null && (origin.wish === facts.wish || origin.stamp === photos?.stamp);
  return facts.wish !== null && !isDone;
}

export function sendingOf(situation: Situation, isOnline: boolean): Sending {
  if (wishesToSend(situation)) return { stage: 'sending', message: whatSendingAwaits(situation, isOnline) };
  const { site, events, photos } = situation;
  const held = heldSums(situation);
  const origin = heldOrigin(situation);
  const hasChanged = photos !== null && photos.stamp !== origin?.stamp;
  if (held === null || origin === null || hasChanged) return { stage: 'unsent' };
  if (held.modelRound !== null) return { stage: 'included', round: held.modelRound };
  if (!events?.needsOthers) return { stage: 'sent' };
  const isMasked = Boolean(events.start?.data.config.protection);
  const inLastModel = isMasked ? (events.models.at(-1)?.head?.sites ?? []) : [];
  const sites = inLastModel.filter((name) => name !== site);
  // A site does not learn which of the others have answered.
  const others = sites.length > 0 ? new Intl.ListFormat('en').format(sites) : 'enough other owners';
  const message = `The next model also needs the summaries of ${others}. You can close this page.`;
  return { stage: 'waiting', sites, message };
}

function whatSendingAwaits({ events, photos }: Situation, isOnline: boolean): string {
  if (!isOnline) return 'It goes out as soon as the coordinator can be reached.';
  if (photos?.arePassing) return 'It goes out once all photos are read.';
  const hasAnswered = events?.held?.modelRound === null;
  if (hasAnswered && events.needsOthers) {
    return 'Your earlier summary still waits for other owners. The new one follows after that, when this page is open.';
  }
  return '';
}

/** Return why the site's last sums have not counted, or an empty text. */
export function setbackOf(situation: Situation): string {
  const setback = situation.events?.setback;
  if (!setback || wishesToSend(situation)) return '';
  return `Your summary is not in model ${setback.round}: ${setback.reason}. You can send it again.`;
}

export const DELETED: RunEnd = {
  kind: 'deleted',
  message: 'The coordinator has deleted this run. Your photos, your labels and the last model are still here.',
};

export function endOf(events: RunEvents | null): RunEnd | null {
  if (!events?.finished) return null;
  const { status, reason } = events.finished;
  const what = {
    completed: 'This run is complete.',
    cancelled: 'The coordinator has ended this run.',
    failed: `This run has failed${reason && `: ${reason}`}.`,
  };
  return { kind: status, message: `${what[status]} It takes no more summaries.` };
}
