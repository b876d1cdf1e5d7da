/** What has become of a round of visitors, and the buttons that use its model or take its answers out. */
import type { JSX } from 'preact';
import type { RoundView } from '../../runs/round_view';
import type { RunView } from '../../runs/run_view';
import type { Removal } from '../../schemas/generated/events';
import { roundName, shortList } from '../format';
import { Chip, ExternalText } from '../parts/elements';
import type { Commands } from './command';

export function Answer({ commands: { answer } }: { commands: Commands }): JSX.Element {
  return (
    <div role="status">
      {answer !== null && (
        <p class="banner" data-kind={answer.isError ? 'problem' : 'done'}>
          <ExternalText>{answer.text}</ExternalText>
        </p>
      )}
    </div>
  );
}

const removalText = ({ rounds, visitors }: Removal): string => shortList([...rounds.map(roundName), ...visitors], 2);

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

export function RoundUndo(props: { view: RunView; round: RoundView; commands: Commands }): JSX.Element {
  const { view, commands } = props;
  const { round, model } = props.round;
  const { choice, removable } = view.visitors!;
  const isInUse = round === choice.round && round === choice.newest;
  return (
    <>
      {model !== null && !isInUse && (
        <UseModel round={round} commands={commands}>
          Use this model
        </UseModel>
      )}
      {removable.has(round) && <TakeOut part={{ rounds: [round] }} commands={commands} />}
    </>
  );
}

export function UseModel(props: { round: number; commands: Commands; children: string }): JSX.Element {
  const { round, commands, children } = props;
  return (
    <button
      type="button"
      class="mini"
      title={`Pages get ${roundName(round)}, and learning goes on from it. This drops the open round.`}
      disabled={commands.isBusy}
      onClick={() => void commands.send('back', { round })}
    >
      {children}
    </button>
  );
}

export function TakeOut({ part, commands }: { part: Partial<Removal>; commands: Commands }): JSX.Element {
  return (
    <button
      type="button"
      class="mini"
      title="Make a model without these answers. To get them back, use the model before it."
      disabled={commands.isBusy}
      onClick={() => void commands.send('removals', part)}
    >
      Take out
    </button>
  );
}
