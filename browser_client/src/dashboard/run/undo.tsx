/**
 * The controls with which an operator gives pages an earlier model, or takes answers out of the shared model. An undo
 * is itself a round. runs/model_choice.ts has the rules.
 */
import type { JSX } from 'preact';
import { askFirst } from '../../ask_first';
import type { RoundView } from '../../runs/round_view';
import type { RunView } from '../../runs/run_view';
import { modelsWithRemovedAnswers } from '../../runs/way_back';
import type { Removal } from '../../schemas/generated/events';
import { shortList } from '../format';
import { Chip } from '../parts/elements';
import { modelName, roundName } from '../run_texts';
import type { Commands } from './command';

const removalText = ({ rounds = [], visitors = [] }: Partial<Removal>): string =>
  shortList([...rounds.map(roundName), ...visitors], 2);

/** Marks that say what has become of a round's model, and what the round has undone. */
export function RoundMarks({ view, round: { round } }: { view: RunView; round: RoundView }): JSX.Element {
  const { choice } = view.visitors!;
  const origin = choice.went_back.get(round);
  const removal = choice.taken_out.get(round);
  const heldBack = choice.held_back.get(round);
  return (
    <>
      {round === choice.round && <Chip kind="best">on pages</Chip>}
      {(heldBack === 'worse' || heldBack === 'failed') && <Chip kind="awaited">held back</Chip>}
      {origin !== undefined && <small>goes back to {roundName(origin)}</small>}
      {removal !== undefined && <small>takes out {removalText(removal)}</small>}
    </>
  );
}

/** The buttons that use a round's model or take its answers out, as far as that is possible. */
export function RoundUndo(props: { view: RunView; round: RoundView; commands: Commands }): JSX.Element {
  const { view, commands } = props;
  const { round, model } = props.round;
  const { choice, removable } = view.visitors!;
  // "Use this model" sets the model for both pages and training, so it has an effect unless both have it already.
  const isInUse = round === choice.round && round === choice.newest;
  return (
    <>
      {model !== null && !isInUse && (
        <UseModel view={view} round={round} commands={commands}>
          Use this model
        </UseModel>
      )}
      {removable.has(round) && <TakeOut part={{ rounds: [round] }} commands={commands} />}
    </>
  );
}

/** A button that gives pages the model of a round. */
export function UseModel(props: { view: RunView; round: number; commands: Commands; children: string }): JSX.Element {
  const { view, round, commands, children } = props;
  const effect = `Pages get ${modelName(round)}, and learning goes on from it. This drops the open round.`;
  const use = async (): Promise<void> => {
    const doubts = doubtsAbout(view, round);
    const isAgreed = await askFirst({
      title: `Give pages ${modelName(round)}?`,
      details: [...doubts, effect].join(' '),
      action: doubts.length > 0 ? 'Use it anyway' : 'Use it',
    });
    if (isAgreed) await commands.send('back', { round });
  };
  return (
    <button type="button" class="mini" title={effect} disabled={commands.isBusy} onClick={() => void use()}>
      {children}
    </button>
  );
}

const WHY_HELD_BACK = {
  worse: 'It was held back, because it scores too low on the test examples.',
  failed: 'It was held back, because its evaluation failed.',
  unevaluated: 'It has not been measured on the test examples yet.',
};

/** Return the reasons against giving pages the model of this round, as sentences. */
function doubtsAbout(view: RunView, round: number): string[] {
  const heldBack = view.visitors!.choice.held_back.get(round);
  const doubts = heldBack ? [WHY_HELD_BACK[heldBack]] : [];
  if (modelsWithRemovedAnswers(view).has(round)) doubts.push('It brings back labels that were taken out.');
  return doubts;
}

const TAKING_OUT = 'This makes a model without these labels. To get them back, use the model before it.';

/** A button that takes the answers of some rounds or visitors out of the model. */
export function TakeOut({ part, commands }: { part: Partial<Removal>; commands: Commands }): JSX.Element {
  const takeOut = async (): Promise<void> => {
    const title = `Take out the labels of ${removalText(part)}?`;
    if (await askFirst({ title, details: TAKING_OUT, action: 'Take them out' })) await commands.send('removals', part);
  };
  return (
    <button type="button" class="mini" title={TAKING_OUT} disabled={commands.isBusy} onClick={() => void takeOut()}>
      Take out
    </button>
  );
}
