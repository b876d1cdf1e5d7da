/** Code or a command, with a button that copies it. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';

/** `label` tells screen readers what is copied. With `isMain`, copying is the view's main action. */
export function CopyBlock(props: { text: string; label: string; id?: string; isMain?: boolean }): JSX.Element {
  const { text, label, id, isMain } = props;
  const block = useRef<HTMLPreElement>(null);
  // The button shows the outcome of the last click only as long as the text is still the same.
  const [last, setLast] = useState<{ text: string; outcome: string } | null>(null);
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      setLast({ text, outcome: 'Copied' });
    } catch {
      // A page without HTTPS has no clipboard. Select the text, so that the person can copy it by hand.
      getSelection()?.selectAllChildren(block.current!);
      setLast({ text, outcome: 'Selected' });
    }
  };
  return (
    <div class="copy-block">
      <pre ref={block} id={id} tabIndex={0}>
        {text}
      </pre>
      <button type="button" class={isMain ? '' : 'quiet'} aria-live="polite" onClick={() => void copy()}>
        {last?.text === text ? last.outcome : 'Copy'}
        <span class="unseen"> the {label}</span>
      </button>
    </div>
  );
}
