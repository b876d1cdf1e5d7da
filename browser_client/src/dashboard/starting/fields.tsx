/** The parts of the forms that start a run: fields, folds, and the state of a submission. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { GatewayError } from '../../gateway/api';
import { asSentence } from '../format';

/** Milliseconds without typing after which the gateway checks a form. */
export const CHECK_AFTER_MS = 250;

/** What to correct, by the name of the field. The empty name stands for the whole form. */
export type Problems = Readonly<Record<string, string>>;

export const hasAny = (problems: Problems): boolean => Object.keys(problems).length > 0;

interface FieldProps {
  readonly name: string;
  readonly label: string;
  readonly help: string;
  readonly kind?: 'text' | 'number' | 'choice' | 'url' | 'lines';
  readonly choices?: readonly string[];
  readonly placeholder?: string;
  readonly value: string;
  readonly problem: string | undefined;
  readonly onChange: (value: string) => void;
}

/** A labelled control with a line of help below it. A problem replaces the help. */
export function Field(props: FieldProps): JSX.Element {
  const { name, label, help, problem } = props;
  return (
    <div class="field">
      <label for={`field-${name}`}>{label}</label>
      <Control {...props} />
      <small id={`about-${name}`} data-tone={problem ? 'loss' : undefined}>
        {problem ? asSentence(problem) : help}
      </small>
    </div>
  );
}

function Control({
  name,
  kind = 'text',
  choices = [],
  placeholder,
  value,
  problem,
  onChange,
}: FieldProps): JSX.Element {
  const common = { id: `field-${name}`, 'aria-describedby': `about-${name}`, 'aria-invalid': Boolean(problem), value };
  const change = (event: { currentTarget: { value: string } }): void => onChange(event.currentTarget.value);
  if (kind === 'lines') return <textarea {...common} rows={4} dir="auto" placeholder={placeholder} onInput={change} />;
  if (kind === 'choice') {
    return (
      <select {...common} onChange={change}>
        {choices.map((choice) => (
          <option key={choice} value={choice}>
            {choice || 'default'}
          </option>
        ))}
      </select>
    );
  }
  const inputMode = kind === 'number' ? 'decimal' : kind;
  return (
    <input
      {...common}
      type="text"
      inputMode={inputMode}
      autocomplete="off"
      placeholder={placeholder}
      onInput={change}
    />
  );
}

export const NameField = (props: Pick<FieldProps, 'value' | 'problem' | 'onChange'>): JSX.Element => (
  <Field {...props} name="name" label="Name" help="Letters, digits, - and _. If empty, it is made from the time." />
);

/** Radio buttons that each have a line of explanation. */
export function Options<T extends string>(props: {
  label: string;
  options: Readonly<Record<T, { readonly title: string; readonly about: string }>>;
  chosen: T;
  onChoose: (value: T) => void;
}): JSX.Element {
  const { label, options, chosen, onChoose } = props;
  return (
    <fieldset class="radio-cards">
      <legend>{label}</legend>
      {(Object.keys(options) as T[]).map((value) => (
        <label key={value}>
          <input type="radio" name={label} checked={value === chosen} onChange={() => onChoose(value)} />
          {options[value].title}
          <small>{options[value].about}</small>
        </label>
      ))}
    </fieldset>
  );
}

/** Fields that are folded away. A problem unfolds them, and they stay open while the person corrects it. */
export function Fold(props: {
  title: string;
  hasProblem?: boolean;
  isOpenAtFirst?: boolean;
  children: ComponentChildren;
}): JSX.Element {
  const [isOpen, setOpen] = useState(props.isOpenAtFirst ?? false);
  return (
    <details
      class="form-fold"
      open={isOpen || props.hasProblem === true}
      onToggle={(event) => setOpen(event.currentTarget.open)}
    >
      <summary>{props.title}</summary>
      {props.children}
    </details>
  );
}

export interface Submission {
  readonly problems: Problems;
  readonly isBusy: boolean;
  submit(event?: Event): void;
  /** Hide the problem of a field that the person is correcting. */
  dismiss(field: string): void;
}

/** Submit a form with `send`, which returns its problems. The first wrong field then gets the focus. */
export function useSubmission(send: () => Promise<Problems>): Submission {
  const [problems, setProblems] = useState<Problems>({});
  const [isBusy, setBusy] = useState(false);
  // Depend on `isBusy` only, so that dismissing one problem does not move the focus while the person types.
  useEffect(() => {
    if (!isBusy && hasAny(problems)) document.querySelector<HTMLElement>('[aria-invalid=true]')?.focus();
  }, [isBusy]);
  const submit = async (event?: Event): Promise<void> => {
    event?.preventDefault();
    setBusy(true);
    try {
      setProblems(await send());
    } catch (error) {
      if (!(error instanceof GatewayError)) throw error;
      setProblems({ '': asSentence(error.message) });
    } finally {
      setBusy(false);
    }
  };
  return { problems, isBusy, submit, dismiss: (field) => setProblems({ ...problems, [field]: '' }) };
}
