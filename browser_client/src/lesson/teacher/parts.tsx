/** What several screens of the teacher's page are made of. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { Problem } from '../../dashboard/parts/elements';
import type { GatewayApi } from '../../gateway/api';
import type { Order, TeacherView } from '../../schemas/generated/lesson';

/** What each screen gets. */
export interface Lesson {
  readonly view: TeacherView;
  /** The first round that the present saboteurs could take part in. It is 0 after a reload. */
  readonly since: number;
  readonly api: GatewayApi;
  /** The lost connection, or why the last attempt failed. */
  readonly problem: string;
  /** Return whether `work` succeeded. Its GatewayError becomes the problem. */
  readonly attempt: (work: () => Promise<unknown>) => Promise<boolean>;
  readonly send: (...orders: Order[]) => Promise<boolean>;
}

/** A screen before or after the six steps. */
export function Screen(props: {
  step: string;
  title: string;
  problem?: string;
  children?: ComponentChildren;
}): JSX.Element {
  return (
    <main class="teacher alone" data-step={props.step}>
      <h1>{props.title}</h1>
      {props.children}
      <Problem>{props.problem ?? ''}</Problem>
    </main>
  );
}

interface DialogProps {
  readonly label: string;
  readonly title: string;
  readonly class?: string;
  readonly close?: string;
  /** A further button beside the one that closes the dialog. */
  readonly action?: JSX.Element;
  readonly children: ComponentChildren;
}

/** A button that opens a dialog. */
export function DialogButton(props: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const [isOpen, setOpen] = useState(false);
  useEffect(() => dialog.current?.showModal(), [isOpen]);
  return (
    <>
      <button type="button" class={props.class ?? 'quiet'} onClick={() => setOpen(true)}>
        {props.label}
      </button>
      {isOpen && (
        <dialog ref={dialog} aria-label={props.title} onClose={() => setOpen(false)}>
          <h2>{props.title}</h2>
          {props.children}
          <div class="buttons">
            <button type="button" class="quiet" onClick={() => dialog.current!.close()}>
              {props.close ?? 'Close'}
            </button>
            {props.action}
          </div>
        </dialog>
      )}
    </>
  );
}

const STATES = { photos: 'not ready', ready: 'ready', learning: 'learning', sent: 'sent', away: 'asleep' };

/** A dot for each phone, and how many phones are in each state. */
export function Dots({ view: { phones } }: Pick<Lesson, 'view'>): JSX.Element {
  return (
    <div class="dots">
      <ul aria-label="Phones">
        {phones.map(({ animal, state }) => (
          <li key={animal} data-state={state} title={animal} aria-label={`${animal}: ${STATES[state]}`} />
        ))}
      </ul>
      <p>
        {Object.entries(STATES).map(([state, name]) => (
          <span key={state} data-state={state}>
            {phones.filter((phone) => phone.state === state).length} {name}
          </span>
        ))}
      </p>
    </div>
  );
}
