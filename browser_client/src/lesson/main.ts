/** Entry point of a lesson: `#/lesson` is the teacher's page, and every other address that of a phone. */
import { ignoreSecondClicks } from '../double_clicks';
import { refuseLaterStorage } from '../tab/storage_format';

refuseLaterStorage();
ignoreSecondClicks(document);
const page = location.hash.startsWith('#/lesson') ? import('./teacher/start') : import('./phone/start');
void page.then(({ start }) => start(document.getElementById('app')!));
// A pasted link that differs only after the # does not load the page again by itself.
addEventListener('hashchange', () => location.reload());
