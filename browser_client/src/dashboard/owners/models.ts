/** Decides what an open run with unlabelled photos says about its models, and whether it offers the next one. */
import { canAnswer, hasLeft, type Owner, ownersOf } from '../../runs/owners';
import { awaitedUsers } from '../../runs/real_users';
import { newestRound } from '../../runs/result';
import { countedUpdates } from '../../runs/round_view';
import { currentRound, endedRound, isBetweenRounds, type RunView } from '../../runs/run_view';
import { NAMES_IN_A_LINE, quantity, shortList } from '../format';
import { contentsText } from '../run_texts';

/** The `Situation` of such a run. Its step is `next-round` only if that round could change the model. */
interface ModelSituation {
  readonly tone: 'working' | 'done';
  readonly title: string;
  readonly text: string;
  readonly step: 'next-round' | 'await-owners';
}

/** Return the situation of a run whose first round is requested, and that has no fault. */
export function modelSituation(view: RunView, connections: ReadonlyMap<string, string>): ModelSituation {
  const newest = newestRound(view);
  const owners = ownersOf(view, connections);
  if (!isBetweenRounds(view) && newest < view.rounds_planned) return duringRound(view, owners);
  const ended = view.rounds.get(endedRound(view))!;
  const head = view.rounds.get(newest)?.head;
  const gain = gainOfNextModel(owners);
  const sentences = [
    head?.sites.length ? `It has learned from ${contentsText(head)}.` : '',
    ended.isDropped ? `Model ${ended.round} was not made: ${ended.ended}.` : '',
    'A new model comes when an owner sends.',
    gain,
  ];
  return {
    tone: newest === 0 ? 'working' : 'done',
    title: newest === 0 ? 'No model yet' : `Model ${newest} is ready`,
    text: sentences.filter(Boolean).join(' '),
    step: gain ? 'next-round' : 'await-owners',
  };
}

/** Say what the button adds to the models that owners make by sending. The text is empty if it would add nothing. */
function gainOfNextModel(owners: readonly Owner[]): string {
  const present = namesOf(owners.filter(canAnswer));
  if (present) return `“Make the next model” fetches any changes from ${present}.`;
  const inModel = owners.filter(({ isInModel }) => isInModel);
  const leavers = inModel.filter(hasLeft);
  const othersRemain = leavers.length < inModel.length;
  return leavers.length > 0 && othersRemain ? `“Make the next model” leaves out ${namesOf(leavers)}.` : '';
}

function duringRound(view: RunView, owners: readonly Owner[]): ModelSituation {
  const round = endedRound(view) + 1;
  const open = currentRound(view);
  const waiting = { tone: 'working', step: 'await-owners' } as const;
  const making = { ...waiting, title: `Making model ${round}` };
  const awaited = new Set(awaitedUsers(view, 'update'));
  if (open?.round !== round || open.ended_at !== null || awaited.size === 0) {
    return { ...making, text: 'This takes a moment.' };
  }
  if (view.has.masks) {
    const andEarlier = newestRound(view) > 0 ? ', among them all in the newest model' : '';
    const text =
      `With secure aggregation, it needs the answers of ${quantity(open.quorum, 'owners')}${andEarlier}. ` +
      `It waits for days if need be. Not yet answered: ${shortList([...awaited], NAMES_IN_A_LINE)}.`;
    return { ...waiting, title: `Model ${round} waits for owners`, text };
  }
  const answering = namesOf(owners.filter((owner) => awaited.has(owner.site.user) && canAnswer(owner)));
  if (answering) return { ...making, text: `It waits for ${answering}. New photos can take minutes.` };
  if (countedUpdates(open) >= open.quorum) return { ...making, text: 'It does not wait for owners who are away.' };
  const when = open.quorum > 1 ? `${open.quorum} owners have sent` : 'an owner sends';
  return {
    ...waiting,
    title: newestRound(view) === 0 ? 'No model yet' : `Model ${round} waits for owners`,
    text: `It is made as soon as ${when}, today or in some weeks. You can close this page meanwhile.`,
  };
}

function namesOf(owners: readonly Owner[]): string {
  const names = owners.map(({ site }) => site.user);
  return shortList(names, NAMES_IN_A_LINE);
}
