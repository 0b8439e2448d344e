import { readFileSync, writeFileSync } from 'node:fs';
import { parse, stringify, type TomlTable } from 'smol-toml';
import type { Workspace } from '../src/cli/dev/workspace.ts';

/** Linux looks for a finished TDX quote once a second. This time was measured in tinfoilsh/cvmimage #340. */
export const DEVICE_MS = 1_057;

/** Configures a slow device for the agent of the workspace. */
export function slowDown({ paths }: Workspace): void {
  const config = parse(readFileSync(paths.agentConfig, 'utf8'));
  const core = (config['default'] as TomlTable)['core'] as TomlTable;
  (core['simulator'] as TomlTable)['quote_delay_ms'] = DEVICE_MS;
  writeFileSync(paths.agentConfig, stringify(config), { mode: 0o600 });
}
