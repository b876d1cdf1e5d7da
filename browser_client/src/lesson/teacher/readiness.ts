/** Tells the teacher how many of the pupils' phones can train, and what hinders the others. */
import { asSentence, NAMES_IN_A_LINE, shortList } from '../../dashboard/format';
import type { TeacherView } from '../../schemas/generated/lesson';

/** Count the phones that can train: those that wait for a round, train in one, or have sent their update. */
export const readyPhones = ({ phones }: TeacherView): number =>
  phones.filter(({ state }) => ['ready', 'learning', 'sent'].includes(state)).length;

/** Return what keeps phones or the whole class from training, or an empty text. */
export function obstacleOf({ phones, problem }: TeacherView): string {
  const blocked = phones.filter(({ state }) => state === 'blocked').map(({ animal }) => animal);
  const advice = 'cannot train: the browser or the Wi-Fi blocks the connection. Try another browser, such as Chrome.';
  const sentences = [];
  if (problem) sentences.push(asSentence(problem));
  if (blocked.length > 0) sentences.push(`${shortList(blocked, NAMES_IN_A_LINE)} ${advice}`);
  return sentences.join(' ').trim();
}
