/**
 * The card "Your pages", in which the owner of a website controls the model that its visitors get. It names that model,
 * offers to go back to an earlier one, and has the code that embeds it. runs/model_choice.ts decides on the model.
 *
 * A model is named by its round, and round 0 is the model before training. Pages get each new model, unless it is "held
 * back" because it is clearly worse or could not be measured. Training continues from the newest model even then.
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
  // `commands` sends requests to the gateway. Unless `isAllowed`, the card names a terminal command instead.
  const commands = useCommands(run);
  // The embed code starts unfolded if there is no visitor yet. The state keeps that first value, so that the code does
  // not fold when a visitor comes, because the token in it is shown only once.
  const [isNew] = useState(totals.size === 0);
  // `parent` is the round of the model that this one continues. `head` counts the examples from whose summed features
  // its last layer was solved, and is null for a model that was trained in steps.
  const { head, parent } = choice.models.get(choice.round)!;
  // The run can be changed only if it comes from a gateway, is not being replayed, and has not ended.
  const isOpen = run.feed !== null && isLive && view.finished_at === null;
  // The explanation is empty unless the newest model is held back.
  const isHeldBack = heldBackText(view) !== '';
  // If it is held back, going back returns the training to the model that pages have, and otherwise to that model's
  // parent. `safeRound` goes further back if pages never had that model, or if it contains examples that were removed.
  // Events change `view` in place, so the memo also depends on `version`, which counts these changes.
  const previous = useMemo(() => safeRound(view, isHeldBack ? choice.round : parent), [view, version]);
  const canGoBack = isHeldBack || choice.round > 0;
  // The set leaves a single button if the previous model is that of round 0.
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
      {/* This shows the gateway's reply to the last command. */}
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

/**
 * Say what a model was solved from. Answers are examples that visitors have labelled, and trusted examples come from
 * the owner. `doubted` counts the answers that were left out.
 */
function basisText({ answers, trusted, doubted }: HeadCounts): string {
  const andTrusted = trusted > 0 ? ` and ${quantity(trusted, 'trusted examples')}` : '';
  const basis = `It rests on ${quantity(answers, 'answers')}${andTrusted}.`;
  if (doubted === 0) return basis;
  return `${basis} It leaves out ${quantity(doubted, 'answers')} that the trusted examples contradict.`;
}
