import { type Launch, revealingOptions } from '../../daemon/config/node-options.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { replacesRoots, type RootFiles } from './root-ca-config.ts';

/** @throws ConfigError CONFIG_INVALID if Node would show this process's keys to others, unless the roots are simulated */
export function assertNotDebugged(roots: RootFiles, launch: Launch): void {
  const options = revealingOptions(launch);
  if (options === null || replacesRoots(roots)) return;
  throw new ConfigError(
    'CONFIG_INVALID',
    `Node was started with ${options.join(' ')}, which shows the keys of this process to others: take that out of NODE_OPTIONS and Node's arguments`,
  );
}
