/**
 * The card "Your pages", in which the owner of a website controls the model that its visitors get. It names that model,
 * offers to go back to an earlier one, and has the code that embeds it. runs/model_choice.ts decides on the model.
 *
 * A model is named by its round, and round 0 is the model before training. An answer is an example that a visitor has
 * labelled. A new model is "held back" from pages if it is clearly worse, or could not be measured.
 */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { safeRound } from '../../runs/way_back';
import type { HeadCounts } from '../../schemas/generated/events';
import { EmbedCode } from '../embed/embed_code';
import { quantity } from '../format';
import type { OpenRun } from '../model';
import { Card } from '../parts/elements';
import { modelName, roundName } from '../run_texts';
import { useCommands } from './command';
import { CommandResponse } from './command_response';
import { heldBackText } from './situation';
import { UseModel } from './undo';

export function YourPages({ run }: { run: OpenRun }): JSX.Element {
  const { view, version, isLive } = run.playback;
  // `choice.round` is the model that pages get. `totals` has an entry for each visitor who has sent an update.
  const { choice, totals } = view.visitors!;
  const commands = useCommands(run);
  // The embed code starts unfolded if there is no visitor yet. The state keeps that first value, so that the code does
  // not fold when a visitor comes, because the token in it is shown only once.
  const [isNew] = useState(totals.size === 0);
  // `parent` is the model that this one continues. `head` is null unless its last layer was solved from sums of
  // answers.
  const { head, parent } = choice.models.get(choice.round)!;
  // The run can be changed only if it comes from a gateway, is not being replayed, and has not ended.
  const isOpen = run.feed !== null && isLive && view.finished_at === null;
  // Training continues from the newest model even if that is held back. Going back then means returning to the model
  // that pages have, and otherwise to its parent. `safeRound` goes further back if pages never had that model, or if it
  // contains answers that the owner has removed.
  const isHeldBack = heldBackText(view) !== '';
  const previous = useMemo(() => safeRound(view, isHeldBack ? choice.round : parent), [view, version]);
  const canGoBack = isHeldBack || choice.round > 0;
  const targets = new Set(canGoBack ? [previous, 0] : []);
  const buttons = commands.isAllowed && (
    <div class="tools">
      {[...targets].map((round) => (
        <UseModel key={round} view={view} round={round} commands={commands}>
          {round === 0 ? 'Start over' : `Go back to ${roundName(round)}`}
        </UseModel>
      ))}
    </div>
  );
  return (
    <Card title="Your pages" id="visitors" aside={buttons}>
      {/* This is the outcome of the last command, not an answer of a visitor. */}
      <CommandResponse commands={commands} />
      <p>
        Pages get <b>{modelName(choice.round)}</b>. {head !== null && basisText(head)}
      </p>
      <p class="lead">
        {view.has.held_out
          ? heldBackText(view) || 'A new model is held back if it is clearly worse on the held-out examples.'
          : 'Without held-out examples, they get every new model, also a worse one.'}
      </p>
      {isOpen && !commands.isAllowed && targets.size > 0 && (
        <p class="lead">
          To go back:{' '}
          <code>
            fedbus round start {view.run} --from {previous}
          </code>
        </p>
      )}
      {isOpen && (
        <details id="embed" open={isNew}>
          <summary>Code for your page</summary>
          <EmbedCode run={view.run} />
        </details>
      )}
    </Card>
  );
}

/** Say how many answers of visitors, and how many trusted examples of the owner, a model was solved from. */
function basisText({ answers, trusted, doubted }: HeadCounts): string {
  const ofOwner = trusted > 0 ? ` and ${quantity(trusted, 'trusted examples')}` : '';
  const basis = `It rests on ${quantity(answers, 'answers')}${ofOwner}.`;
  if (doubted === 0) return basis;
  return `${basis} It leaves out ${quantity(doubted, 'answers')} that the trusted examples contradict.`;
}
