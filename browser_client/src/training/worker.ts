/** The entry point of the workers that the dashboard starts. Unlike that of fedbus-client, it includes every engine. */
import { engines } from './all_engines';
import { serve } from './serve';

serve(engines());
