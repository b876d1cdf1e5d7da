/** A card that phones fold away, so that their first screen has only what the person came for. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import { isNarrow } from '../screen';

export function FoldingCard(props: {
  title: string;
  id: string;
  class?: string;
  children: ComponentChildren;
}): JSX.Element {
  const [isOpenAtFirst] = useState(() => !isNarrow());
  return (
    <details class={`card ${props.class ?? ''}`} id={props.id} open={isOpenAtFirst}>
      <summary>
        <h2>{props.title}</h2>
      </summary>
      {props.children}
    </details>
  );
}
