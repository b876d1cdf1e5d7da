/** The small elements that all views are made of: cards, figures, links, buttons and messages. */
import { type ComponentChildren, createContext, type JSX } from 'preact';
import { useContext } from 'preact/hooks';
import { counted } from '../format';
import { hrefOf, type Route } from '../route';
import { Advice } from './advice';

/** A short label with a background. The style sheet chooses its colour by `kind`. */
export const Chip = ({ kind, children }: { kind: string; children: ComponentChildren }): JSX.Element => (
  <span class="chip" data-kind={kind}>
    {children}
  </span>
);

export const Link = ({ to, ...rest }: { to: Route } & Omit<JSX.IntrinsicElements['a'], 'href'>): JSX.Element => (
  <a href={hrefOf(to)} {...(rest as object)} />
);

/** A value with its label, for use in a `<dl>`. A number is formatted as a count. The tone `loss` marks a bad value. */
export function Figure(props: { value: ComponentChildren; label: string; tone?: 'loss' }): JSX.Element {
  const { value, label, tone } = props;
  return (
    <div class="figure">
      <dt>{label}</dt>
      <dd data-tone={tone}>{typeof value === 'number' ? counted(value) : value}</dd>
    </div>
  );
}

/** A message about a failure, which screen readers announce. An empty text shows nothing. */
export const Problem = ({ children }: { children: ComponentChildren }): JSX.Element | null =>
  children === '' ? null : (
    <p class="problem" role="alert">
      <Advice>{children}</Advice>
    </p>
  );

/** A problem that concerns a whole view. An empty text shows nothing. */
export const Banner = (props: { id?: string; role?: 'alert'; children: ComponentChildren }): JSX.Element | null =>
  props.children === '' ? null : (
    <p class="banner" data-kind="problem" {...props}>
      <Advice>{props.children}</Advice>
    </p>
  );

/** A reason to doubt data or figures. */
export const Warning = ({ text, children }: { text: string; children?: ComponentChildren }): JSX.Element => (
  <Banner>
    <b>Warning:</b>{' '}
    <bdi>
      <Advice>{text}</Advice>
    </bdi>{' '}
    {children}
  </Banner>
);

/** A progress bar, filled up to `share`. A line at `mark` shows a target, such as the quorum. Both are from 0 to 1. */
export function Bar({ label, share, mark }: { label: string; share: number; mark?: number }): JSX.Element {
  const full = 100 * Math.max(0, Math.min(1, share));
  return (
    <div
      class="bar"
      role="progressbar"
      aria-label={label}
      aria-valuemin={0}
      aria-valuemax={100}
      aria-valuenow={Math.round(full)}
    >
      <div class="fill" style={{ width: `${full}%` }} />
      {mark !== undefined && mark < 1 && <div class="mark" style={{ left: `${100 * mark}%` }} />}
    </div>
  );
}

/** Whether cards show only their headings until a person opens them. */
export const FoldsCards = createContext(false);

/** A section of a view with its heading. `aside` stands beside the heading. */
export function Card(props: {
  title: string;
  id?: string;
  class?: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}): JSX.Element {
  const { title, id, aside, children } = props;
  if (useContext(FoldsCards)) {
    return (
      <details class={`card folded ${props.class ?? ''}`} id={id}>
        <summary>
          <h2>{title}</h2>
        </summary>
        {aside && <header>{aside}</header>}
        {children}
      </details>
    );
  }
  return (
    <section class={`card ${props.class ?? ''}`} id={id} aria-label={title}>
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

/** Keep the space of two cards whose data are loading, so that the cards below them do not jump. */
export const ReservedCards = (): JSX.Element | null =>
  useContext(FoldsCards) ? null : (
    <div class="columns reserved" aria-hidden="true">
      <div class="card" />
      <div class="card" />
    </div>
  );

/** Text from events, clients or files. Its writing direction does not affect the text around it. */
export const ExternalText = ({ children }: { children: string }): JSX.Element => <bdi>{children}</bdi>;

interface ChoiceProps<T extends string> {
  /** Name of the group for screen readers. */
  readonly label: string;
  /** The text of each button by its value. */
  readonly options: Readonly<Record<T, string>>;
  readonly chosen: T;
  readonly onChoose: (value: T) => void;
}

/** A group of buttons, one of which is pressed. */
export function Choice<T extends string>({ label, options, chosen, onChoose }: ChoiceProps<T>): JSX.Element {
  return (
    <div class="choice" role="group" aria-label={label}>
      {(Object.keys(options) as T[]).map((value) => (
        <button key={value} type="button" aria-pressed={value === chosen} onClick={() => onChoose(value)}>
          {options[value]}
        </button>
      ))}
    </div>
  );
}

interface FileButtonProps {
  readonly label: ComponentChildren;
  readonly isFolder?: boolean;
  /** The types of files that the browser's dialog offers. */
  readonly accept?: string;
  readonly onChoose: (files: readonly File[]) => void;
}

/** A button with which the person chooses files, or a folder, from this device. */
export function FileButton({ label, isFolder = false, accept, onChoose }: FileButtonProps): JSX.Element {
  const choose = (input: HTMLInputElement): void => {
    const files = [...(input.files ?? [])];
    // Without this reset, choosing the same file again would fire no event, even if its content has changed.
    input.value = '';
    if (files.length > 0) onChoose(files);
  };
  return (
    <label class="button quiet">
      {label}
      <input
        type="file"
        class="unseen"
        multiple
        {...(accept === undefined ? {} : { accept })}
        {...(isFolder ? { webkitdirectory: true } : {})}
        onChange={(event) => choose(event.currentTarget)}
      />
    </label>
  );
}

/**
 * Return a style that sets `--here`, from which the style sheet colours an element's marker, such as a dot. `name` is
 * the CSS variable of the colour, without its dashes.
 */
export const markedIn = (name: string): Readonly<Record<string, string>> => ({ '--here': `var(--${name})` });
