/** The card "About this run" on a run's page: a short list of facts, such as its model, its data and its traffic. */
import { Fragment, type JSX } from 'preact';
import { displayName } from '../../runs/details';
import { formatSeconds } from '../../runs/durations';
import { shownModel } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { settingsOf } from '../../runs/settings_table';
import { TOKENIZER } from '../../schemas/generated/constants';
import type { Manifest } from '../../schemas/generated/manifest';
import { byteSize, capital, percent, quantity, shortList } from '../format';
import { namedMean } from '../metric';
import type { OpenRun } from '../model';
import { Card, ExternalText } from '../parts/elements';
import { runStartOf, useManifest } from '../run_objects';
import { modelText, strategyText, thingsOf } from '../run_texts';
import { wordingOf } from '../wording';

/** With more classes than this, the first few say nothing about the data. */
const MAX_NAMED_CLASSES = 100;
const SHOWN_CLASSES = 4;
const BUILT_IN_PROVIDERS = new Set(['truth', 'model', 'recorded', 'openai']);

export function About({ run }: { run: OpenRun }): JSX.Element {
  const { view } = run.playback;
  const { has, cost } = view;
  const { value: manifest } = useManifest(run);
  const settings = settingsOf(runStartOf(run));
  const hasRounds = cost.rounds.size > 0;
  // The model's manifest can be missing if the users bring their own training code, or keep their examples (the server
  // then has no `labels`). `has.subject`, the task type's description, takes its place.
  const mayLackManifest = !has.labels || view.kind === 'code';
  // A fact without a text is left out.
  const facts = {
    Model: manifest ? modelText(manifest.name) : mayLackManifest && has.subject,
    Data: dataText(view, manifest),
    Labels: labelsText(run, settings),
    'Evaluated by': evaluatorText(view),
    Strategy: strategyText(settings.get('strategy') ?? ''),
    Download: view.visitors && manifest && downloadText(view.visitors.totals.size, manifest),
    Updates: hasRounds && trafficText(view),
    Time: hasRounds && has.pace && timeText(view),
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

/** Name the source of the labels. A labeller of the user's own replaces the one in the run's settings. */
function labelsText(run: OpenRun, settings: ReadonlyMap<string, string>): string | undefined {
  const labelled = run.playback.latestData('fedbus.images.labelled');
  if (labelled && !BUILT_IN_PROVIDERS.has(labelled.provider))
    return `Your labeller ${labelled.model ?? labelled.provider}`;
  const errorRate = Number(settings.get('labelling.error_rate') ?? 0);
  return errorRate > 0 ? `${percent(errorRate)} wrong on purpose` : settings.get('labelling.model');
}

/** Name an evaluator of the user's own, with its further measures of the result. The built-in one gets no text. */
function evaluatorText(view: RunView): string {
  const evaluation = view.rounds.get(shownModel(view)?.round ?? 0)?.evaluation;
  if (!evaluation?.evaluator) return '';
  const means = Object.entries(evaluation.updated.metrics).map(([name, value]) => `${name} ${namedMean(value)}`);
  return [evaluation.evaluator, ...means].join(', ');
}

/** Say what the examples are and who has them. Name some classes, if their names matter, unlike those of tokens. */
function dataText(view: RunView, manifest: Manifest | null): string {
  const things = view.has.rounds_on_request ? 'photos' : thingsOf(view.kind);
  const data = `${capital(things)} ${wordingOf(view.has).whose(view.users)}`;
  if (manifest === null || !view.has.named_classes) return data;
  const { classes } = manifest.model;
  if (classes.length > MAX_NAMED_CLASSES) return `${data} (${quantity(classes.length, 'classes')})`;
  return `${data} (${shortList(classes.map(displayName), SHOWN_CLASSES)})`;
}

function trafficText({ cost: { total, rounds }, has }: RunView): string {
  const count = quantity(rounds.size, `${wordingOf(has).round}s`);
  return `${byteSize(total.bytes_up)} up and ${byteSize(total.bytes_down)} down, in ${count}`;
}

/** Rough compressed size of the scripts and of the engine (onnxruntime-web) in a browser without a GPU. */
const ENGINE_BYTES = 4e6;

/**
 * Estimate what a visitor downloads once, before its first prediction. That is far more than the cost of the rounds.
 */
export function visitorBytes({ engines, files }: Manifest): number {
  // Web pages use the set of files `step`. A manifest without that set is estimated by all its files.
  const filesOfEngine = engines['step'] ?? Object.keys(files);
  const roles = new Set([...filesOfEngine, 'trainable', TOKENIZER]);
  return [...roles].reduce((bytes, role) => bytes + (files[role]?.size ?? 0), ENGINE_BYTES);
}

function downloadText(visitors: number, manifest: Manifest): string {
  const bytes = visitorBytes(manifest);
  const perVisitor = `About ${byteSize(bytes)} for each visitor who tries the model`;
  if (visitors <= 1) return perVisitor;
  return `${perVisitor}, so ${byteSize(visitors * bytes)} for the ${quantity(visitors, 'visitors')} who answered`;
}

/** Give the total time of the rounds. In a simulation of certain `devices`, it is the time that those would take. */
function timeText({ cost, simulated, has }: RunView): string {
  const virtual = simulated?.devices ? ` of virtual time (${simulated.devices})` : '';
  return `${formatSeconds(cost.total.seconds)}${virtual}, without ${has.labels ? 'labelling and ' : ''}evaluation`;
}
