/** Code or a command, with a button that copies it. */
import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';

/** `label` tells screen readers what is copied. With `isMain`, copying is the view's main action. */
export function CopyBlock(props: { text: string; label: string; id?: string; isMain?: boolean }): JSX.Element {
  const { text, label, id, isMain = false } = props;
  const block = useRef<HTMLPreElement>(null);
  const select = (): string => {
    getSelection()?.selectAllChildren(block.current!);
    return 'Selected';
  };
  return (
    <div class="copy-block">
      <pre ref={block} id={id} tabIndex={0}>
        {text}
      </pre>
      <CopyButton text={text} caption="Copy" label={`the ${label}`} isMain={isMain} onFailure={select} />
    </div>
  );
}

interface CopyButtonProps {
  readonly text: string;
  readonly caption: string;
  /** What screen readers add to the caption. */
  readonly label: string;
  readonly isMain?: boolean;
  /** Let the person copy by hand, because a page without HTTPS has no clipboard. It can return a new caption. */
  readonly onFailure: () => string | void;
}

export function CopyButton({ text, caption, label, isMain, onFailure }: CopyButtonProps): JSX.Element {
  // The button shows the outcome of the last click only as long as the text is still the same.
  const [last, setLast] = useState<{ text: string; outcome: string } | null>(null);
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      setLast({ text, outcome: 'Copied' });
    } catch {
      setLast({ text, outcome: onFailure() ?? caption });
    }
  };
  return (
    <button type="button" class={isMain ? '' : 'quiet'} aria-live="polite" onClick={() => void copy()}>
      {last?.text === text ? last.outcome : caption}
      <span class="unseen"> {label}</span>
    </button>
  );
}
