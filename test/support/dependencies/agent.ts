// `dstack agent` as a process of a site. It gets its keys from a KMS.
import { expect } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { createAgentDirectory } from '../agent-directory.ts';
import { IMAGE, SEED } from '../development-kms.ts';
import { DSTACK } from '../kms-process.ts';
import { call } from '../running-agent.ts';
import { COMPOSE, origin } from './origin.ts';
import { environment, inTurn, NOWHERE, ServiceLog } from './service-process.ts';
import type { Site } from './site.ts';
import { eventually } from './waiting.ts';

export class Agent {
  readonly log: ServiceLog;
  readonly #socket: string;

  private constructor(socket: string, log: ServiceLog) {
    [this.#socket, this.log] = [socket, log];
  }

  /** Resolves when its process has read its configuration. @param hosts of its KMS URLs */
  static async launch(site: Site, hosts: readonly string[]): Promise<Agent> {
    const shared = await origin();
    const files = createAgentDirectory({
      kmsUrls: hosts.map((host) => `https://${host}`),
      withKeys: false,
      compose: COMPOSE,
      sysConfig: { vm_config: JSON.stringify({ os_image_hash: hex(IMAGE) }) },
    });
    site.cleanups.push(() => files.remove());
    const core = {
      simulator: { mock_attestation_seed: hex(SEED) },
      provisioning: { key_provider_id: (await shared.newest()).ca_pubkey },
      insecure_allow_external_trust_anchors: true,
      root_ca: { tdx: shared.path(DEVELOPMENT_ROOT_FILES.tdx) },
      collateral_file: shared.path('collateral.json'),
      pccs_url: NOWHERE,
      amd_kds_url: NOWHERE,
    };
    const config = files.configFile({
      default: { core },
      external: { enabled: false },
      'guest-api': { enabled: false },
    });
    const env = await environment();
    return inTurn(async () => {
      const child = site.run([...DSTACK, 'agent', '--config', config], { env, stdio: ['ignore', 'ignore', 'pipe'] });
      const log = ServiceLog.of(child);
      site.logs.push(log);
      await eventually(() => expect(log.lines, log.text).not.toEqual([]));
      return new Agent(files.dstackSock, log);
    });
  }

  /** `GetKey` needs a KMS once, and `GetTlsKey` for each call. @returns `key`, or the refusal as `code: text` */
  async ask(method: 'GetKey' | 'GetTlsKey' = 'GetKey'): Promise<string> {
    const { json } = await call(this.#socket, `http://localhost/${method}`, {});
    return typeof json['key'] === 'string' ? 'key' : `${String(json['code'])}: ${String(json['error'])}`;
  }

  async getsKeys(seconds?: number): Promise<void> {
    await eventually(async () => expect(await this.ask()).toBe('key'), seconds);
  }
}
