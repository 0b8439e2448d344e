// The checks of the services that the lean KMS does not have. Each loads its service only when it is asked for.
import type { Environment } from '../../http/client/environment.js';
import type { ConfigDocument } from '../../lib/config/config-files.js';
import type { Rehearsal } from '../rehearsal.js';

export type Check = (file: string | null, environment: Environment) => Promise<readonly [ConfigDocument, Rehearsal]>;

export const checkAgent: Check = async (file) => (await import('./rehearse-agent.js')).checkAgent(file);

export const checkVerifier: Check = async (file, environment) =>
  (await import('./rehearse-verifier.js')).checkVerifier(file, environment);
