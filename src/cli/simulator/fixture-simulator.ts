import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { packageFolder } from '../../lib/files/build-version.ts';
import { type AgentConfig, parseAgentConfig } from '../../guest-agent/config/agent-config.ts';
import { readConfigFiles, sourceOf } from '../../lib/config/config-files.ts';
import { mergeDocuments } from '../../lib/config/merge.ts';
import type { Listener } from '../../http/listen/listener.ts';
import { type AgentOverrides, createGuestAgentApp } from '../../app/agent/guest-agent.ts';

/** Options of `dstack simulator`. */
export interface FixtureSimulatorOptions {
  /** Folder with the recording: `appkeys.json`, `app-compose.json`, `sys-config.json` and `attestation.bin`. */
  readonly fixture?: string;
  /** Folder in which `dstack.sock`, `tappd.sock`, `external.sock` and `guest.sock` are created. */
  readonly listen?: string;
  /** Configuration file of the existing simulator; the options above win over it. */
  readonly config?: string | undefined;
  /**
   * Seed as 32 bytes of hex; patched evidence is signed under its development PKI. Without one, the signature
   * stays invalid.
   */
  readonly seed?: string;
}

export interface FixtureSimulator {
  readonly listeners: readonly Listener[];
  /** Lets calls in flight finish, for `graceMs` milliseconds at most. */
  stop(graceMs: number): Promise<void>;
}

/** Generated evidence, with the published test keys and ids of upstream's simulator. */
const OWN_RECORDING = join(packageFolder(), 'fixtures/simulator');

type Document = Record<string, unknown>;

/**
 * The Guest Agent on recorded evidence, for tests of clients (notes/guest-agent.md section 12). Keys and certificates
 * are those of the recording and work; only the invalid signature shows that the evidence is not real.
 * @throws ConfigError for files that cannot be read, VerificationError for a malformed recording
 */
export async function startFixtureSimulator(
  options: FixtureSimulatorOptions,
  overrides: AgentOverrides = {},
): Promise<FixtureSimulator> {
  const app = createGuestAgentApp(simulatorConfig(options), overrides);
  const { internal, internalV0, external, guestApi, sockets: limited } = await app.start();
  // `--tcp` numbers its ports in this order.
  const listeners = [internal, internalV0, external, guestApi, ...limited];
  return { listeners: listeners.filter((listener) => listener !== null), stop: (graceMs) => app.stop(graceMs) };
}

function simulatorConfig({ fixture, listen, config, seed }: FixtureSimulatorOptions): AgentConfig {
  const document = readConfigFiles(config ?? null, []);
  const own = [recording(existsSync('attestation.bin') ? '.' : OWN_RECORDING), sockets('.')];
  const asked: Document[] = [
    { default: { core: { platform: 'fixture', provisioning: { source: 'file' } } } },
    ...(fixture === undefined ? [] : [recording(fixture)]),
    ...(listen === undefined ? [] : [sockets(listen)]),
    ...(seed === undefined ? [] : [{ default: { core: { simulator: { mock_attestation_seed: seed } } } }]),
  ];
  const merged = [...own, document.value, ...asked].reduce<Document>(mergeDocuments, {
    default: { ident: 'dstack-node simulator', core: { simulator: { compose_project: 'dstack-simulator' } } },
  });
  return parseAgentConfig(merged, sourceOf(document));
}

function recording(folder: string): Document {
  const core = {
    keys_file: join(folder, 'appkeys.json'),
    compose_file: join(folder, 'app-compose.json'),
    sys_config_file: join(folder, 'sys-config.json'),
    simulator: { attestation_file: join(folder, 'attestation.bin') },
  };
  return { default: { core } };
}

function sockets(folder: string): Document {
  const at = (name: string): Document => ({ address: `unix:${join(folder, name)}` });
  return {
    internal: at('dstack.sock'),
    'internal-v0': at('tappd.sock'),
    external: at('external.sock'),
    'guest-api': at('guest.sock'),
  };
}
