/** Name settings and their groups for people who do not know the options of the commands. */
import { keyOf } from '../runs/settings_table';
import { SETTING_GROUPS, SETTING_LABELS } from '../schemas/generated/settings';
import { capital } from './format';

/** Labels that replace or add to the generated ones, where the name of an option says too little. */
const PLAIN_LABELS = {
  images_per_user: 'Examples per user',
  fraction: 'Share of users in a round',
  'quorum.fraction': 'Share of updates that ends a round',
  'quorum.grace_s': 'Wait for late updates',
  'visitors.places': 'Visitors in a round',
  kind: 'Task type',
  data: 'Checksum of the data',
  artifacts: "Checksum of the model's files",
  'base model': 'Base model',
};
const labels = new Map<string, string>(Object.entries({ ...SETTING_LABELS, ...PLAIN_LABELS }));
const groups = new Map<string, string>(Object.entries(SETTING_GROUPS));
const PLAIN_GROUPS = new Map([
  ['Quorum', 'When a round ends'],
  ['Aggregation', 'How updates are combined'],
]);

/**
 * Return the label of a setting. `path` is its dotted name in events, such as `quorum.fraction`. A setting without a
 * label gets one from its documented key (`keyOf`), which can differ from the path.
 */
export const labelOf = (path: string): string =>
  labels.get(path) ?? capital(keyOf(path).replaceAll('_', ' ').replaceAll('.', ': '));

export const groupTitle = (group: string): string => PLAIN_GROUPS.get(group) ?? group;

/** Return the heading above a setting. A nested one, such as `strategy_settings.x`, defaults to that of its parent. */
export const groupOf = (path: string): string =>
  groupTitle(groups.get(path) ?? groups.get(path.split('.')[0]!) ?? 'Data and model');
