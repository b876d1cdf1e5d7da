/** A numbered step on the way to a run. Steps are the items of `<ol class="stepper">`. */
import type { ComponentChildren, JSX } from 'preact';

export type StepState = 'done' | 'current' | 'later';

/** Return the state of the step with this number, while the person is at the step `current`. */
export function stateAt(step: number, current: number): StepState {
  if (step === current) return 'current';
  return step < current ? 'done' : 'later';
}

export function Step(props: { title: string; state: StepState; children?: ComponentChildren }): JSX.Element {
  const { title, state, children } = props;
  return (
    <li data-step={state} aria-current={state === 'current' ? 'step' : undefined}>
      <h2>{title}</h2>
      {children}
    </li>
  );
}
