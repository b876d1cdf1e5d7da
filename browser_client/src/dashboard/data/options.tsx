/**
 * The controls with which a person corrects how the gateway reads uploaded data. If the gateway has a question about
 * the data, it appears at the option that answers it. option_fields.ts chooses the options.
 */
import type { JSX } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import type { DataProblem, DataSummary } from '../../schemas/generated/uploads';
import { Card, ExternalText } from '../parts/elements';
import { Table } from '../parts/tables';
import { optionOf, usedColumns, withTyped } from './option_changes';
import { fieldsFor, type OptionField, withAskedField, withNamedFields } from './option_fields';
import type { Options } from './upload';

/** The value of the menu entry that opens a text field, for a value that is not listed. No real choice has it. */
const OTHER_VALUE = '…';

/** The form. `options` are the person's choices. For any other option, it shows what the gateway has `found`. */
export function DataOptions(props: {
  summary: DataSummary | null;
  problem: DataProblem | null;
  options: Options;
  onChange: (options: Options) => void;
}): JSX.Element | null {
  const { summary, problem, options, onChange } = props;
  // A problem that names an option is a question. It spells the name with dashes, as the command line does.
  const question = problem !== null && problem.option !== '' ? problem : null;
  const asked = optionOf(question?.option ?? '');
  const usual = withAskedField(fieldsFor(summary), asked, question?.choices ?? []);
  // The card "Columns" has checkboxes for the inputs.
  const { without: _, column: __, ...besideColumns } = options;
  const fields = withNamedFields(usual, adviceIn(summary, problem), summary?.columns.length ? besideColumns : options);
  if (fields.length === 0) return null;
  const option = (shown: OptionField): JSX.Element => (
    <Option
      key={shown.name}
      field={shown}
      question={shown.name === asked ? question : null}
      value={String(options[shown.name] ?? shown.found)}
      onChange={(value) => onChange(withTyped(options, shown.name, value))}
    />
  );
  // Options that few people need are folded away, unless one of them is in question or has been set.
  const rareFields = fields.filter(({ more }) => more);
  return (
    <>
      <div class="fields">{fields.filter(({ more }) => !more).map(option)}</div>
      {rareFields.length > 0 && (
        <details open={rareFields.some(({ name }) => name === asked || options[name] !== undefined)}>
          <summary>How the file is read</summary>
          <div class="fields">{rareFields.map(option)}</div>
        </details>
      )}
    </>
  );
}

/** Return the texts on the page that can name a field. A question is shown at its own field, without its hint. */
function adviceIn(summary: DataSummary | null, problem: DataProblem | null): readonly string[] {
  const ofSummary = summary === null ? [] : [...summary.notes, ...summary.findings.map(({ advice }) => advice)];
  if (problem === null) return ofSummary;
  return [...ofSummary, problem.message, problem.option === '' ? problem.hint : ''];
}

/** One option: a menu of its choices, or a text field if it has none. A `question` replaces its help text. */
function Option(props: {
  field: OptionField;
  question: DataProblem | null;
  value: string;
  onChange: (value: string) => void;
}): JSX.Element {
  const { field, question, value, onChange } = props;
  const { other, choices } = field;
  const [isTyping, setTyping] = useState(false);
  const isListed = value === '' || choices.some(([choice]) => choice === value);
  const showsTextField = isTyping || (other !== undefined && !isListed);
  // While the gateway asks about this option, nothing is preselected, so that any choice causes a change event.
  const selected = question === null ? value : '';
  const id = `option-${field.name}`;
  const common = { id, 'aria-describedby': `about-${id}`, 'aria-invalid': question !== null };
  return (
    <div class="field">
      <label for={id}>{field.label}</label>
      {field.choices.length === 0 ? (
        <TextOption {...common} value={value} onChange={onChange} />
      ) : (
        <select
          {...common}
          value={showsTextField ? OTHER_VALUE : selected}
          onChange={(event) => {
            const chosen = event.currentTarget.value;
            setTyping(chosen === OTHER_VALUE);
            if (chosen !== OTHER_VALUE) onChange(chosen);
          }}
        >
          {question !== null && <option value="">Choose …</option>}
          {field.choices.map(([choice, text]) => (
            <option key={choice} value={choice}>
              {text}
            </option>
          ))}
          {other !== undefined && <option value={OTHER_VALUE}>{other}</option>}
        </select>
      )}
      {showsTextField && (
        <TextOption
          id={`${id}-name`}
          aria-label={`${field.label}: name`}
          value={isTyping ? '' : value}
          onChange={onChange}
        />
      )}
      <small id={`about-${id}`} data-tone={question === null ? undefined : 'loss'}>
        {question === null ? field.help : <ExternalText>{question.message}</ExternalText>}
      </small>
    </div>
  );
}

/** A text that takes effect when the person leaves the field or presses Enter. */
function TextOption(props: {
  id: string;
  'aria-label'?: string;
  value: string;
  onChange: (value: string) => void;
}): JSX.Element {
  const { value, onChange, ...rest } = props;
  const [text, setText] = useState(value);
  // Undoing all choices changes the value from outside.
  useLayoutEffect(() => setText(value), [value]);
  return (
    <input
      {...rest}
      type="text"
      autocomplete="off"
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
      onChange={() => onChange(text.trim())}
    />
  );
}

/** The columns of a table. A checkbox takes each into the model's input or leaves it out. */
export function Columns(props: {
  summary: DataSummary;
  options: Options;
  onToggle: (column: string, isUsed: boolean) => void;
}): JSX.Element | null {
  const { summary, options, onToggle } = props;
  const used = usedColumns(options, summary);
  if (summary.columns.length + summary.left_out.length === 0) return null;
  const row = (name: string, type: string, content: string): JSX.Element => (
    <tr key={name} data-used={used.includes(name)}>
      <th scope="row">
        <label>
          <input
            type="checkbox"
            checked={used.includes(name)}
            onChange={(event) => onToggle(name, event.currentTarget.checked)}
          />{' '}
          <ExternalText>{name}</ExternalText>
        </label>
      </th>
      <td>{type}</td>
      <td>
        <ExternalText>{content}</ExternalText>
      </td>
    </tr>
  );
  return (
    <Card title="Columns" id="columns">
      <Table label="Columns" isTall class="inputs" head={['Input of the model', 'Type', 'Content']}>
        {summary.columns.map(({ name, type, content }) => row(name, type, content))}
        {summary.left_out.map(({ name, reason }) => row(name, 'left out', reason))}
      </Table>
    </Card>
  );
}
