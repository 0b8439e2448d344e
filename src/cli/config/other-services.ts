// The checks of the services that the lean KMS does not have. Each loads its service only when it is asked for.
import type { Environment } from '../../http/client/environment.ts';
import type { ConfigDocument } from '../../lib/config/config-files.ts';
import type { Rehearsal } from '../rehearsal.ts';

export type Check = (file: string | null, environment: Environment) => Promise<readonly [ConfigDocument, Rehearsal]>;

export const checkAgent: Check = async (file) => (await import('./rehearse-agent.ts')).checkAgent(file);

export const checkVerifier: Check = async (file, environment) =>
  (await import('./rehearse-verifier.ts')).checkVerifier(file, environment);
