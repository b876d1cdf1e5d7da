import { useEffect, useRef } from 'react';
import 'fedbus-client/element';

export function AskTheModel({ words, onChange, ...attributes }) {
  const element = useRef(null);
  useEffect(() => {
    const node = element.current;
    const listener = (event) => onChange?.(event.detail);
    node.addEventListener('fedbus-change', listener);
    return () => node.removeEventListener('fedbus-change', listener);
  }, [onChange]);
  return <fedbus-client ref={element} words={JSON.stringify(words)} {...attributes} />;
}
