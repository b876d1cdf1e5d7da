/**
 * The page "Try it", with the form that starts a run with simulated users. The gateway supplies the fields, checks the
 * settings while they are typed, and returns the command that would start the same run.
 *
 * The `value` of a `FormField` is its default. The draft contains only what the person has changed.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { GatewayError } from '../../gateway/api';
import { type Checked, flag, list, named, record, text } from '../../schemas/checks';
import { FormField } from '../../schemas/generated/gateway';
import { useModel } from '../context';
import { ChooseData } from '../data/choose_data';
import { UploadedData } from '../data/preparation';
import { usePreparedData } from '../data/prepared_data';
import { CopyBlock } from '../embed/copy_block';
import { startLoading } from '../loading';
import { Advice } from '../parts/advice';
import { Banner, Card, Problem } from '../parts/elements';
import { Heading } from '../parts/heading';
import { groupTitle } from '../setting_names';
import { forgetDraft, useDraft } from './drafts';
import { Field, Fold, NameField } from './fields';
import { CHECK_AFTER_MS, hasAny } from './submission';

const form = record({ fields: list(FormField) });
const notice = record({ text: text(), is_warning: flag });
/** `problems` has a message by the name of its field. The name is empty for a problem of the settings as a whole. */
const checkResult = record({ problems: named(text()), notices: list(notice), toml: text(), command: text() });
const started = record({ run: text() });
type FormDescription = Checked<typeof form>;
type CheckResult = Checked<typeof checkResult>;

/** Entered texts by the name of their field. */
type Values = Readonly<Record<string, string>>;

/** Fields that are emptied when another one changes: each strategy has its own settings. */
const RESETS: Readonly<Record<string, Values>> = { strategy: { strategy_settings: '' } };

/** The fields that the form asks for. All others are folded away. */
const MAIN_FIELDS = ['begins_with', 'rounds'];

/** Settings of a run that was not started yet. The tab keeps them across reloads and changes of view. */
const draft = record({ name: text(), settings: named(text()) });

/**
 * Return the values of the form's fields. A draft can have values of other fields, from before the data was read in
 * another way or fedbus was upgraded. The gateway refuses them, and the person could not remove them.
 */
export function knownSettings(fields: readonly { readonly name: string }[], values: Values): Values {
  const filled = fields.filter(({ name }) => Object.hasOwn(values, name));
  return Object.fromEntries(filled.map(({ name }) => [name, values[name]!]));
}

/**
 * Return a general error message as one field should show it, or an empty text if it is not about that field. It is
 * about the field if it quotes its label and value, as in `“Stop at” 80`. The label is removed, as the field shows it.
 */
export const problemAt = (label: string, value: string, message: string): string =>
  value !== '' && message.includes(`“${label}” ${value}`) ? message.replaceAll(`“${label}” `, '') : '';

/**
 * `like` is the name of the run whose settings, data and model are the defaults. `data` is the id of uploaded data. At
 * least one of them is empty. With `showsAll`, the section "All settings" is open from the start.
 */
export function TryIt({ like, data, showsAll }: { like: string; data: string; showsAll: boolean }): JSX.Element {
  const dashboard = useModel();
  const prepared = usePreparedData(data);
  const [loaded, setLoaded] = useState<FormDescription | null>(null);
  const [problem, setProblem] = useState('');
  // The gateway first reads uploaded data, and then builds a model for them. The form needs the first step, while
  // checking and starting need the second. Without an upload, there is nothing to wait for.
  const isPrepared = data === '' || (prepared.state?.is_prepared ?? false);
  const hasModel = data === '' || (prepared.state?.model ?? null) !== null;
  useEffect(() => {
    // Uploaded data can be prepared again with other options, and the gateway may then offer other fields.
    setLoaded(null);
    if (!isPrepared) return undefined;
    let query = '';
    if (data !== '') query = `?data=${data}`;
    else if (like !== '') query = `?like=${encodeURIComponent(like)}`;
    return startLoading(
      () => dashboard.callGateway((api) => api.get(`runs/new${query}`, form)),
      (result) => {
        setLoaded(result.value);
        setProblem(result.problem);
      },
    );
  }, [isPrepared]);
  return (
    <div class={data === '' ? 'one-column' : ''}>
      <Heading title={like === '' ? 'Try it' : `New run based on ${like}`} />
      <Banner role="alert">{problem}</Banner>
      <ChooseData like={like} data={data} />
      {data !== '' && <UploadedData data={prepared} />}
      {loaded !== null && <Form {...loaded} like={like} data={data} hasModel={hasModel} showsAll={showsAll} />}
    </div>
  );
}

/** Let the gateway check a request whenever the typing pauses. `problem` is a failure that concerns no single field. */
function useCheck(body: object, hasModel: boolean) {
  const dashboard = useModel();
  const [result, setResult] = useState<CheckResult | null>(null);
  const [problem, setProblem] = useState('');
  const bodyText = JSON.stringify(body);
  useEffect(() => {
    // The last problem was about the previous settings.
    setProblem('');
    if (!hasModel) {
      setResult(null);
      return undefined;
    }
    let cancelRequest = (): void => undefined;
    const timer = setTimeout(() => {
      cancelRequest = startLoading(
        () => dashboard.callGateway((api) => api.post('runs/check', body, checkResult)),
        (checked) => {
          if (checked.value !== null) setResult(checked.value);
          setProblem(checked.problem);
        },
      );
    }, CHECK_AFTER_MS);
    return () => {
      clearTimeout(timer);
      cancelRequest();
    };
  }, [bodyText, hasModel]);
  return { result, problem, setProblem };
}

function Form(props: {
  fields: FormDescription['fields'];
  like: string;
  data: string;
  /** False while a model for own data is being built, or if that failed. */
  hasModel: boolean;
  showsAll: boolean;
}): JSX.Element {
  const { fields, like, data, hasModel } = props;
  const dashboard = useModel();
  const draftKey = `new-run.${like || data}`;
  const [{ name, settings: values }, setDraft] = useDraft(draftKey, draft, { name: '', settings: {} });
  const setValues = (settings: Values): void => setDraft({ name, settings });
  const [busy, setBusy] = useState(false);
  const body = { name, like, data, settings: knownSettings(fields, values) };
  const { result, problem, setProblem } = useCheck(body, hasModel);
  const start = async (event: Event): Promise<void> => {
    event.preventDefault();
    setBusy(true);
    setProblem('');
    try {
      const { run } = await dashboard.callGateway((api) => api.post('runs', body, started));
      forgetDraft(draftKey);
      dashboard.go({ view: 'run', run });
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setProblem(error.message);
    }
    setBusy(false);
  };
  // A field shows its own problem, or a general one that quotes it. Problems without a field, and `problem` from a
  // failed request, appear above the start button.
  const problems = result?.problems ?? {};
  const generalProblem = problems[''] ?? problem;
  const problemOf = ({ name, label, value }: FormField): string =>
    problems[name] ?? problemAt(label, values[name] ?? value, generalProblem);
  const row = (setting: FormField): JSX.Element => (
    <Field
      key={setting.name}
      {...setting}
      value={values[setting.name] ?? setting.value}
      problem={problemOf(setting)}
      onChange={(value) => setValues({ ...values, ...RESETS[setting.name], [setting.name]: value })}
    />
  );
  // The gateway marks advanced settings with `more`.
  const common = fields.filter(({ name, more }) => !more && !MAIN_FIELDS.includes(name));
  const advanced = fields.filter(({ more }) => more);
  const hasProblem = (setting: FormField): boolean => problemOf(setting) !== '';
  const names = ['name', ...fields.map((setting) => setting.name)];
  const otherProblems = Object.entries(problems).filter(([name]) => !names.includes(name));
  return (
    <form id="new-run" onSubmit={(event) => void start(event)}>
      <Card title="Training">
        <div class="fields">{fields.filter(({ name }) => MAIN_FIELDS.includes(name)).map(row)}</div>
        {[...otherProblems.map(([, text]) => text), problem].map((text) => (
          <Problem key={text}>{text}</Problem>
        ))}
        {result !== null && result.notices.length > 0 && (
          <ul class="notices" id="notices" aria-label="Before you start">
            {result.notices.map(({ text, is_warning }) => (
              <li key={text}>
                {is_warning && <b>Warning: </b>}
                <Advice>{text}</Advice>
              </li>
            ))}
          </ul>
        )}
      </Card>
      <div class="tools form-end">
        <button type="submit" disabled={busy || result === null || hasAny(problems)}>
          {busy ? 'Starting …' : 'Start the run'}
        </button>
        <small>
          {hasModel
            ? 'Then this tab, or any other device, can train it.'
            : 'The run can start as soon as there is a model.'}
        </small>
      </div>
      <Fold
        title="All settings"
        isOpenAtFirst={props.showsAll}
        hasProblem={problems.name !== undefined || [...common, ...advanced].some(hasProblem)}
      >
        <div class="fields">
          <NameField value={name} problem={problems.name} onChange={(name) => setDraft({ name, settings: values })} />
          {common.map(row)}
        </div>
        {[...new Set(advanced.map(({ group }) => group))].map((group) => (
          <fieldset class="field-group" key={group}>
            <legend>{groupTitle(group)}</legend>
            <div class="fields">{advanced.filter((setting) => setting.group === group).map(row)}</div>
          </fieldset>
        ))}
      </Fold>
      <Fold title="The same in a terminal">
        {result !== null && !hasAny(problems) && (
          <>
            <CopyBlock id="command" label="command" text={result.command} />
            <p class="lead">
              Or as a file for <code>--config</code>:
            </p>
            <CopyBlock id="toml" label="file" text={result.toml} />
          </>
        )}
      </Fold>
    </form>
  );
}
