/** The script of the workers that read photos, and of those that run the encoder. The name selects the role. */
import { servesAsThread } from '../../training/vit/threads';
import { serveCalls } from './calls';
import { ENCODING } from './encoding';
import { READING } from './reading';

if (!servesAsThread()) serveCalls(self.name === 'photo-encoder' ? ENCODING : READING);
