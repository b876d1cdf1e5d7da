/** The controls of the forms that start a run: labelled fields, radio buttons, and sections that fold away. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import { asSentence } from '../format';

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
