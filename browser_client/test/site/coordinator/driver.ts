/** Does with scripted tabs what `tests/support/scripted_tabs.py` writes to the standard input, a line at a time. */
import { createInterface } from 'node:readline';
import { ScriptedTab } from './scripted_tab';

interface Command {
  readonly tab: string;
  readonly method: keyof ScriptedTab | 'create' | 'requests';
  readonly args: unknown[];
}

const tabs = new Map<string, ScriptedTab>();
const requests: string[] = [];
const realFetch = fetch;
globalThis.fetch = (input, init) => {
  requests.push(String(input));
  return realFetch(input, init);
};

async function perform({ tab, method, args }: Command): Promise<unknown> {
  if (method === 'requests') return requests;
  if (method !== 'create') return Reflect.apply(tabs.get(tab)![method], tabs.get(tab), args);
  return void tabs.set(tab, Reflect.construct(ScriptedTab, args));
}

for await (const line of createInterface({ input: process.stdin })) {
  const reply = await perform(JSON.parse(line) as Command).then(
    (result) => ({ result: result ?? null }),
    (error: Error) => ({ error: error.stack }),
  );
  console.log(JSON.stringify(reply));
}
process.exit();
