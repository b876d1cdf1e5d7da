/** The elements that all views are made of: headings, cards, figures, links, buttons and messages. */
import type { ComponentChildren, JSX } from 'preact';
import { hrefOf, type Route } from '../route';

export const Chip = ({ kind, children }: { kind: string; children: ComponentChildren }): JSX.Element => (
  <span class="chip" data-kind={kind}>
    {children}
  </span>
);

export const Link = ({
  to,
  children,
  ...rest
}: {
  to: Route;
  children: ComponentChildren;
  class?: string;
  'aria-current'?: 'page';
  'aria-label'?: string;
}): JSX.Element => (
  <a href={hrefOf(to)} {...rest}>
    {children}
  </a>
);

/** A value with its label. */
export function Metric({
  value,
  label,
  tone,
}: {
  value: ComponentChildren;
  label: string;
  tone?: 'gain' | 'loss' | undefined;
}): JSX.Element {
  return (
    <div class="figure">
      <dd data-tone={tone}>{value}</dd>
      <dt>{label}</dt>
    </div>
  );
}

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

/** A section of a view with its heading. */
export function Card(props: {
  title: string;
  id?: string;
  class?: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}): JSX.Element {
  const { title, id, aside, children } = props;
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

/** The heading of a view, with links to the views above it. */
export function Heading(props: {
  breadcrumbs?: readonly (readonly [string, Route])[];
  title: ComponentChildren;
  children?: ComponentChildren;
}): JSX.Element {
  return (
    <div class="heading">
      {props.breadcrumbs !== undefined && (
        <nav aria-label="Breadcrumbs" class="way">
          {props.breadcrumbs.map(([name, to]) => (
            <span key={name}>
              <Link to={to}>{name}</Link>
            </span>
          ))}
        </nav>
      )}
      <div class="title">
        <h1 tabIndex={-1}>{props.title}</h1>
        {props.children}
      </div>
    </div>
  );
}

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
  readonly label: string;
  readonly isFolder?: boolean;
  /** The types of files that the browser's dialog offers. */
  readonly accept?: string;
  readonly onChoose: (files: readonly File[]) => void;
}

/** A button with which the person chooses files, or a folder, from this device. */
export function FileButton({ label, isFolder = false, accept, onChoose }: FileButtonProps): JSX.Element {
  const choose = (input: HTMLInputElement): void => {
    const files = [...(input.files ?? [])];
    // Otherwise the browser ignores the choice of the same file, which may have changed or been removed from the page.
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
