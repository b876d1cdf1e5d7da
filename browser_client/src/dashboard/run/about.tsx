/** What a run trains, on which data, and what that costs. */
import { Fragment, type JSX } from 'preact';
import { visitorBytes } from '../../runs/cost';
import { displayName } from '../../runs/details';
import { formatSeconds } from '../../runs/durations';
import type { RunView } from '../../runs/run_view';
import { settingsOf } from '../../runs/settings_table';
import type { Manifest } from '../../schemas/generated/manifest';
import { runStartOf, useManifest } from '../context';
import { byteSize, capital, modelText, percent, quantity, shortList } from '../format';
import { thingsOf } from '../metric';
import type { OpenRun } from '../model';
import { Card, ExternalText } from '../parts/elements';

/** With more classes than this, the first few say nothing about the data. */
const MAX_NAMED_CLASSES = 100;
const SHOWN_CLASSES = 4;
const STRATEGY_TEXTS = new Map([
  ['fedavg', 'Federated averaging'],
  ['class-sums', 'Class sums'],
]);

export function About({ run }: { run: OpenRun }): JSX.Element {
  const { view } = run.playback;
  const { has, cost } = view;
  const { value: manifest } = useManifest(run);
  const settings = settingsOf(runStartOf(run));
  const noise = Number(settings.get('labelling.error_rate') ?? 0);
  const strategy = settings.get('strategy') ?? '';
  const hasRounds = cost.rounds.size > 0;
  const facts = {
    Model: manifest ? modelText(manifest.name) : (!has.labels || view.kind === 'code') && has.subject,
    Data: dataText(view, manifest),
    Labels: noise > 0 ? `${percent(noise)} wrong on purpose` : settings.get('labelling.model'),
    Strategy: STRATEGY_TEXTS.get(strategy) ?? strategy,
    Download: has.visitors && manifest && downloadText(view, manifest),
    Updates:
      hasRounds &&
      `${byteSize(cost.total.bytes_up)} up and ${byteSize(cost.total.bytes_down)} down, in ${quantity(cost.rounds.size, 'rounds')}`,
    Time: hasRounds && !has.visitors && timeText(view),
  };
  return (
    <Card title="About this run" id="subject">
      <dl class="run-facts">
        {Object.entries(facts).map(
          ([name, text]) =>
            text && (
              <Fragment key={name}>
                <dt>{name}</dt>
                <dd>
                  <ExternalText>{text}</ExternalText>
                </dd>
              </Fragment>
            ),
        )}
      </dl>
    </Card>
  );
}

function dataText(view: RunView, manifest: Manifest | null): string {
  const data = `${capital(thingsOf(view.kind))} ${ownersText(view)}`;
  if (manifest === null || !view.has.named_classes) return data;
  const { classes } = manifest.model;
  if (classes.length > MAX_NAMED_CLASSES) return `${data} (${quantity(classes.length, 'classes')})`;
  return `${data} (${shortList(classes.map(displayName), SHOWN_CLASSES)})`;
}

function ownersText({ has, users }: RunView): string {
  if (has.visitors) return 'that visitors keep';
  return has.labels ? `of ${quantity(users, 'users')}` : `that stay at ${quantity(users, 'sites')}`;
}

function downloadText({ visitors }: RunView, manifest: Manifest): string {
  const bytes = visitorBytes(manifest);
  const each = `About ${byteSize(bytes)} for each visitor who tries the model`;
  const count = visitors!.totals.size;
  return count > 1
    ? `${each}, so ${byteSize(count * bytes)} for the ${quantity(count, 'visitors')} who answered`
    : each;
}

function timeText({ cost, simulated, has }: RunView): string {
  const virtual = simulated?.devices ? ` of virtual time (${simulated.devices})` : '';
  return `${formatSeconds(cost.total.seconds)}${virtual}, without ${has.labels ? 'labelling and ' : ''}evaluation`;
}
