import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type AgentConfig, parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { mergeDocuments } from '../../src/lib/config/merge.ts';
import { fixtureFile } from './agent-fixture.ts';

/** A directory with all files an agent on the development platform reads, and its sockets. */
export interface AgentDirectory {
  readonly path: string;
  readonly dstackSock: string;
  readonly tappdSock: string;
  readonly keysFile: string;
  /** The agent's configuration with `change` merged into it. */
  config(change?: Record<string, unknown>): AgentConfig;
  /** Writes the same configuration to a file, for a separate process. Returns its path. */
  configFile(change?: Record<string, unknown>): string;
  remove(): void;
}

export const SEED = '09'.repeat(32);

export interface DirectoryOptions {
  readonly kmsUrls?: readonly string[];
  /** Merged into app-compose.json. */
  readonly compose?: Record<string, unknown>;
  /** Merged into sys-config.json. */
  readonly sysConfig?: Record<string, unknown>;
  readonly withKeys?: boolean;
}

export function createAgentDirectory({
  kmsUrls = [],
  compose = {},
  sysConfig = {},
  withKeys = true,
}: DirectoryOptions = {}): AgentDirectory {
  const path = mkdtempSync(join(tmpdir(), 'agent-'));
  const at = (name: string): string => join(path, name);
  if (withKeys) writeFileSync(at('keys.json'), fixtureFile('appkeys.json'), { mode: 0o600 });
  writeFileSync(
    at('app-compose.json'),
    JSON.stringify({ manifest_version: 2, name: 'test-app', runner: 'bash', ...compose }),
  );
  writeFileSync(
    at('sys-config.json'),
    JSON.stringify({ kms_urls: kmsUrls, vm_config: JSON.stringify({ os_image_hash: '44'.repeat(32) }), ...sysConfig }),
  );
  const document = {
    default: {
      core: {
        keys_file: at('keys.json'),
        compose_file: at('app-compose.json'),
        sys_config_file: at('sys-config.json'),
        platform: 'development',
        simulator: { mock_attestation_seed: SEED },
      },
    },
    internal: { address: `unix:${at('dstack.sock')}`, mode: '0600' },
    'internal-v0': { address: `unix:${at('tappd.sock')}` },
    external: { address: '127.0.0.1', port: 0 },
  };
  return {
    path,
    dstackSock: at('dstack.sock'),
    tappdSock: at('tappd.sock'),
    keysFile: at('keys.json'),
    config: (change = {}) => parseAgentConfig(mergeDocuments(document, change), 'test'),
    configFile(change = {}) {
      writeFileSync(at('agent.json'), JSON.stringify(mergeDocuments(document, change)));
      return at('agent.json');
    },
    remove: () => rmSync(path, { recursive: true, force: true }),
  };
}
