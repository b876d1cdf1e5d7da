/** Entry point of a site in a browser. */
import { ignoreSecondClicks } from '../double_clicks';
import { refuseLaterStorage } from '../tab/storage_format';

refuseLaterStorage();
ignoreSecondClicks(document);
// Pasting a link with another token changes only the fragment.
addEventListener('hashchange', () => location.reload());
