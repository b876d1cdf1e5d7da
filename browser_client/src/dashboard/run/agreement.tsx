/** The leading figures of a run with a labeller: true accuracies, or else agreement, by group of photos. */
import type { ComponentChildren, JSX } from 'preact';
import type { Agreement, Group, GroupAgreement } from '../../runs/agreement';
import { bestRound } from '../../runs/best';
import type { Baseline } from '../../runs/comparison';
import type { DataOf } from '../../runs/entry';
import type { RunView } from '../../runs/run_view';
import { counted, quantity } from '../format';
import { ACCURACY, type JudgedChange, judgedChange } from '../metric';
import { ExternalText } from '../parts/elements';

const TITLES: Readonly<Record<Group, string>> = {
  own: 'Users’ photos',
  held_out: 'Test photos',
  seen: 'New photos of the same things',
  unseen: 'Things that no user had',
};

type LabellerScore = NonNullable<DataOf<'fedbus.run.started'>['labeller_score']>;

interface Props {
  readonly view: RunView;
  readonly agreement: Agreement;
  readonly labeller: LabellerScore | null;
  readonly baseline: Baseline | null;
  /** Sentences on what training has added. */
  readonly gains: string;
}

export function AgreementFigures({ title, ...props }: Props & { title: string }): JSX.Element {
  return (
    <div id="agreement">
      <h2>{title}</h2>
      {bestRound(props.view)?.round === 0 && (
        <p>No round beats the base model on the test photos that choose the model.</p>
      )}
      {props.gains && <p class="gains">{props.gains}</p>}
      {props.view.has.true_classes ? <TrueAccuracies {...props} /> : <Agreements {...props} />}
    </div>
  );
}

function Agreements({ view, agreement, baseline }: Props): JSX.Element {
  return (
    <>
      <p class="lead">
        How often it agrees with the labels. A labeller can be mistaken too, and photos without a label do not count.
        {view.has.untrained_base &&
          ' To measure model and labeller against the truth, sort some photos into test/CLASS/.'}
      </p>
      <div class="groups">
        {[...agreement.groups].map(([name, group]) => (
          <GroupFigure key={name} title={TITLES[name]} view={view} group={group} />
        ))}
        {baseline && <BaselineFigure {...baseline} where=", on all test photos" />}
      </div>
    </>
  );
}

function TrueAccuracies({ view, agreement: { groups, round }, labeller, baseline }: Props): JSX.Element {
  const whole = groups.get('held_out')!;
  const further = (['seen', 'unseen', 'own'] as const).filter((name) => groups.has(name));
  const titles = { ...TITLES, own: 'Agreement on users’ photos' };
  const evaluator = view.rounds.get(round)?.evaluation?.evaluator;
  return (
    <>
      <p class="lead">
        {evaluator
          ? `Accuracy on the ${quantity(whole.images, 'photos')} that your evaluator ${evaluator} has chosen.`
          : `True accuracy on ${quantity(whole.images, 'test photos')}, whose folders name their classes.`}
      </p>
      <div class="groups">
        {!view.has.untrained_base && (
          <Share title="Base model" value={whole.base}>
            before training
          </Share>
        )}
        {baseline && <BaselineFigure {...baseline} />}
        <Share title="Trained model" value={whole.trained} change={changeIn(view, whole)}>
          {view.has.untrained_base ? 'from the users’ labels' : 'compared with the base model'}
        </Share>
        {labeller && <LabellerFigure {...labeller} />}
      </div>
      {further.length > 0 && (
        <div class="groups further">
          {further.map((name) => (
            <GroupFigure key={name} title={titles[name]} view={view} group={groups.get(name)!} />
          ))}
        </div>
      )}
    </>
  );
}

function BaselineFigure({ classes, accuracy, where = '' }: Baseline & { where?: string }): JSX.Element {
  return (
    <Share title="Baseline without training" value={accuracy}>
      the base model, restricted to the {classes === 1 ? 'class' : `${counted(classes)} classes`} of the labels{where}
    </Share>
  );
}

function LabellerFigure({ labeller, images, right, labelled, labelled_right }: LabellerScore): JSX.Element {
  const name = labeller.split('/').filter(Boolean).at(-1) ?? labeller;
  return (
    <Share title="Labeller" value={right / images}>
      <ExternalText>{name}</ExternalText>
      {labelled < images &&
        `; sure of ${counted(labelled)}, and right on ${ACCURACY.text(labelled_right / labelled)} of those`}
    </Share>
  );
}

function GroupFigure({ title, view, group }: { title: string; view: RunView; group: GroupAgreement }): JSX.Element {
  return (
    <Share title={title} value={group.trained} change={changeIn(view, group)}>
      of {quantity(group.images, 'photos')}
      {!view.has.untrained_base && `; base model: ${ACCURACY.text(group.base)}`}
    </Share>
  );
}

/** Return the gain over the base model, or null for an untrained head, over which it would only flatter. */
const changeIn = ({ has }: RunView, { base, trained, images }: GroupAgreement): JudgedChange | null =>
  has.untrained_base ? null : judgedChange(ACCURACY, base, trained, images);

function Share(props: {
  title: string;
  value: number;
  change?: JudgedChange | null;
  children: ComponentChildren;
}): JSX.Element {
  const { title, value, change = null, children } = props;
  return (
    <div>
      <h3>{title}</h3>
      <p>
        <strong>{ACCURACY.text(value)}</strong>{' '}
        {change !== null && (
          <b data-tone={change.tone}>{change.tone === 'unclear' ? change.text : `${change.text} points`}</b>
        )}
      </p>
      <p class="soft">{children}</p>
    </div>
  );
}
