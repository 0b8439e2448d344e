import { existsSync } from 'node:fs';
import type { AgentConfig, AgentCore } from '../config/agent-config.ts';
import { readConfiguredFile, readConfiguredText } from '../../lib/config/load-file.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { type AppCompose, ENCLAVE_COMPOSE, MAX_COMPOSE_BYTES, parseAppCompose } from '../app-compose.ts';
import { MAX_SYS_CONFIG_BYTES, NO_SYS_CONFIG, parseSysConfig, type SysConfig } from '../../client/sys-config.ts';

// An enclave needs neither file: its image is measured whole, and the agent's own configuration in it says everything.

/** The compose file of the application. @throws ConfigError */
export function readCompose({ core }: AgentConfig, onProblem: (problem: string) => void): AppCompose {
  if (!isEnclave(core) || existsSync(core.composeFile))
    return parseAppCompose(readConfiguredFile(core.composeFile, MAX_COMPOSE_BYTES), onProblem, core.composeFile);
  if (core.provisioning.appId === '')
    throw new ConfigError(
      'CONFIG_INVALID',
      'default.core.provisioning.app_id: needed in an enclave without a compose file, whose hash would be the id',
    );
  return ENCLAVE_COMPOSE;
}

/** Reads the system configuration, which the host writes. @throws ConfigError */
export function readSysConfig({ core }: AgentConfig): SysConfig {
  if (isEnclave(core) && !existsSync(core.sysConfigFile)) return NO_SYS_CONFIG;
  return parseSysConfig(readConfiguredText(core.sysConfigFile, MAX_SYS_CONFIG_BYTES));
}

export function isEnclave({ platform, simulator }: AgentCore): boolean {
  if (platform === 'development') return simulator.machine === 'nitro-enclave';
  return platform === 'nitro' || (platform === 'auto' && existsSync('/dev/nsm'));
}
