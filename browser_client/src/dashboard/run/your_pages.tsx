/** The card "Your pages", in which the website's owner controls the shared model and gets the code that embeds it. */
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
  const { choice, totals } = view.visitors!;
  const commands = useCommands(run);
  // The embed code starts unfolded if there is no visitor yet. The state keeps that first value, so that the code does
  // not fold when a visitor comes, because the token in it is shown only once.
  const [isNew] = useState(totals.size === 0);
  const { head, parent } = choice.models.get(choice.round)!;
  // The run can be changed only if it comes from a gateway, is not being replayed, and has not ended.
  const isOpen = run.feed !== null && isLive && view.finished_at === null;
  const isHeldBack = heldBackText(view) !== '';
  // If the newest model is held back, going back returns the training to the model that pages have, and otherwise to
  // that model's parent.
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
          ? heldBackText(view) || 'A new model is held back if it is clearly worse on the test examples.'
          : 'Without test examples, they get every new model, also a worse one.'}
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

/** Say what a model was solved from. `doubted` counts the answers that were left out. */
function basisText({ answers, trusted, doubted }: HeadCounts): string {
  const andTrusted = trusted > 0 ? ` and ${quantity(trusted, 'trusted examples')}` : '';
  const basis = `It rests on ${quantity(answers, 'labels')}${andTrusted}.`;
  if (doubted === 0) return basis;
  return `${basis} It leaves out ${quantity(doubted, 'labels')} that the trusted examples contradict.`;
}
