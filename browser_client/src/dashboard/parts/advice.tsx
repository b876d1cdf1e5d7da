/** Shows messages that can point to a page of the manual. The gateway serves the pages (bus/manual.py). */
import type { ComponentChildren } from 'preact';
import { useContext } from 'preact/hooks';
import { ModelContext } from '../context';

const PAGE = /(docs\/[A-Za-z0-9_/-]{1,80}\.md)\b/;
/** What stands before a page of the manual, but not before a user's file of the same name. */
const LEAD = /(\b([Ss]ee|in) |\()$/;

/** A message whose pointers to the manual are links. Anything but a text is shown as it is. */
export function Advice({ children }: { children: ComponentChildren }): ComponentChildren {
  const hasGateway = Boolean(useContext(ModelContext)?.api);
  if (typeof children !== 'string') return children;
  // Other text and paths take turns in this list.
  const parts = children.split(PAGE);
  return parts.map((part, index) => {
    const isPointer = index % 2 === 1 && LEAD.test(parts[index - 1]!);
    if (!isPointer) return part;
    if (!hasGateway) return `fedbus/manual/${part} of the installed package`;
    return (
      <a key={index} href={part} target="_blank">
        {part}
      </a>
    );
  });
}
