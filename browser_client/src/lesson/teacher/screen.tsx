/** What all screens of the teacher's page share. */
import type { ComponentChildren, JSX } from 'preact';
import { Problem } from '../../dashboard/parts/elements';
import type { GatewayApi } from '../../gateway/api';
import type { Order, TeacherView } from '../../schemas/generated/lesson';

/** What each screen gets. */
export interface Lesson {
  /** The state of the lesson, as its server has last sent it. */
  readonly view: TeacherView;
  /** The first round in which the phones that now cheat could take part. It is 0 after a reload. */
  readonly since: number;
  readonly api: GatewayApi;
  /** The lost connection, or why the last attempt failed. */
  readonly problem: string;
  /** Return whether `work` succeeded. Its GatewayError becomes the problem. */
  readonly attempt: (work: () => Promise<unknown>) => Promise<boolean>;
  /** Send commands to the lesson's server, one after the other, as one attempt. */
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
