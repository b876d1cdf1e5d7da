/** Writes the shell commands with which a coordinator starts a run at sites. */

/**
 * The options of `fedbus run start` for each type of data. All of these models are solved from sums that the sites
 * compute over their examples, without gradient steps.
 */
const MODELS = {
  table: '--model additive',
  texts: '--model sentence-transformers/all-MiniLM-L6-v2 --strategy class-sums',
  photos: '--model timm/mobilenetv3_small_100.lamb_in1k --strategy class-sums',
};
type SiteData = keyof typeof MODELS;

/** Return a text as one word of a POSIX shell. */
const quoted = (text: string): string => (/^[\w.,:/-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

export function inviteCommand(gateway: string, sites: readonly string[]): string {
  return `FEDBUS_GATEWAY_URL=${quoted(gateway.replace(/\/$/, ''))} fedbus site invite ${sites.map(quoted).join(' ')}`;
}

/**
 * Return two commands. The first writes the schema, and the second starts the run with it. If `sites` is empty, all
 * invited ones take part. `labelColumn` is the column of a table to predict, or empty.
 */
export function startCommands(sites: readonly string[], data: SiteData, labelColumn: string): string {
  const names = quoted(sites.join(',') || 'all');
  const schema = ['fedbus site schema'];
  if (sites.length > 0) schema.push(`--sites ${names}`);
  if (data === 'table' && labelColumn !== '') schema.push(`--label ${quoted(labelColumn)}`);
  const start = `fedbus run start --sites ${names} --like schema.json ${MODELS[data]} --start-round`;
  return `${schema.join(' ')} -o schema.json &&\n${start}`;
}
