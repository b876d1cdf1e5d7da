import { useEffect, useState, useSyncExternalStore } from 'react';
import { Client } from 'fedbus-client';

export function TakePart({ gateway, token }) {
  const [client] = useState(() => new Client(gateway, { token, consent: ({ text }) => confirm(text) }));
  useEffect(() => (client.start(), () => client.stop()), [client]);
  const state = useSyncExternalStore(client.subscribe, () => client.state, () => client.state);
  return <progress value={state.share}>{state.phase}</progress>;
}
