// Lean builds have this file in place of the modules that they leave out. scripts/builds.mjs lists those.
import { CommandError } from '../lib/errors/command-error.ts';
import { ConfigError } from '../lib/errors/config-error.ts';

const REMEDY = 'which this lean build does not have: use the build without --lean';

const needsSimulator = (setting: string) => (): never => {
  throw new ConfigError('CONFIG_INVALID', `${setting} needs the simulator, ${REMEDY}`);
};

const needsService = (service: string) => (): never => {
  throw new CommandError('USAGE', `this check needs the ${service}, ${REMEDY}`);
};

export const fixturePlatform = needsSimulator('default.core.platform = "fixture"');
export const developmentPlatform = needsSimulator('default.core.platform = "development"');
export const developmentEvidence = needsSimulator('core.evidence.source = "development"');
export const connectToPrimary = (): never => {
  throw new CommandError('USAGE', `a policy in a database needs the client of PostgreSQL, ${REMEDY}`);
};
export const setUpPolicy = (): never => {
  throw new CommandError('USAGE', `this command needs the writer of its certificates, ${REMEDY}`);
};
export const checkAgent = needsService('agent');
export const checkVerifier = needsService('verifier');
