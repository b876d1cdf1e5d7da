/** Reads the gateway's diagnosis (fedbus/status). The page itself only notices a gateway that does not answer. */
import { FAULTS, type Obstacle } from '../schemas/generated/gateway';

export const NO_GATEWAY: Obstacle = {
  kind: 'agent',
  problem: 'the gateway does not answer',
  reason: '',
  advice: 'check your network, and restart either fedbus up or the gateway alone',
  command: 'fedbus agent gateway',
};

/** Return whether something is broken. Otherwise, the run only waits for somebody. */
export const isFault = ({ kind }: Obstacle): boolean => (FAULTS as readonly string[]).includes(kind);
