/** The dashboard's worker. */
import { engines } from './all_engines';
import { serve } from './serve';

serve(engines());
