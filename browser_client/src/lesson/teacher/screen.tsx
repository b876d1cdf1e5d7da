/** The props and the frame of the teacher's screens. */
import type { ComponentChildren, JSX } from 'preact';
import { Problem } from '../../dashboard/parts/elements';
import type { GatewayApi } from '../../gateway/api';
import type { Order, TeacherView } from '../../schemas/generated/lesson';

/** What each screen gets. */
export interface Lesson {
  /** The state of the lesson, as its server has last sent it. */
  readonly view: TeacherView;
  /**
   * The first round in which the phones that the teacher has last picked to cheat could take part. Screens ignore any
   * earlier cheating. Only this page knows the number, so it is 0 after a reload.
   */
  readonly since: number;
  readonly api: GatewayApi;
  /** A message that the connection is lost, or about why the last `attempt` failed. Empty if all is well. */
  readonly problem: string;
  /** Run `work`, and return whether it succeeded. If it throws GatewayError, the message appears in `problem`. */
  readonly attempt: (work: () => Promise<unknown>) => Promise<boolean>;
  /** Send commands to the lesson's server, one after the other, as one attempt. */
  readonly send: (...orders: Order[]) => Promise<boolean>;
}

/** The frame of a screen that stands alone, before or after the lesson's six steps. `step` identifies the screen. */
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
