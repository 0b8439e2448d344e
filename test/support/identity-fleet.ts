import { X509Certificate } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../src/simulator/roots.ts';
import { createAgentDirectory } from './agent-directory.ts';
import { IMAGE, SEED, type TestApp, testApp } from './development-kms.ts';
import { Replica, STANDALONE } from './kms/replica.ts';

export interface FleetMember {
  readonly app: TestApp;
  readonly spiffeId: string;
  readonly dnsName: string;
  readonly dstackSock: string;
  readonly tappdSock: string;
  /** Sockets of the group of that name. That of `keys` has `insecure-evidence` too. */
  readonly identitySock: string;
  readonly evidenceSock: string;
  readonly tokensSock: string;
  readonly keysSock: string;
  /** Has a token for `sts.amazonaws.com`. */
  readonly tokenFile: string;
  readonly keysFile: string;
  /** Of the PEM files. */
  readonly directory: string;
  restart(): Promise<void>;
}

export const TRUST_DOMAIN = 'fleet.test';
export const ISSUER = 'https://issuer.fleet.test';

/** A KMS with a policy file, and agents that get their identities from it, all in this process. */
export class IdentityFleet {
  readonly #apps = new Map<string, object>();
  readonly #closing: (() => unknown)[] = [];
  readonly #kms = new Replica({ overrides: { clock: () => Date.now() / 1000 + this.skew }, endsWith: this.#closing });
  readonly workspace = this.#kms.workspace;
  port = 0;
  /** Seconds by which the clock of the KMS is ahead. */
  skew = 0;

  /** @param core further settings of the KMS */
  async start(svidLifetime: number, core: Record<string, object> = {}): Promise<void> {
    this.#writePolicy();
    this.#kms.core = {
      ...STANDALONE,
      ...core,
      identity: { trust_domain: TRUST_DOMAIN, svid_lifetime: svidLifetime, issuer: ISSUER, ...core['identity'] },
    };
    await this.#kms.start();
    this.port = this.#kms.port;
  }

  allow({ appId, composeHash }: TestApp, rules: object = {}): void {
    const entry = { composeHashes: [composeHash.toString('hex')], allowAnyDevice: true, ...rules };
    this.#apps.set(appId.toString('hex'), entry);
    this.#writePolicy();
  }

  revoke({ appId }: TestApp): void {
    this.#apps.delete(appId.toString('hex'));
    this.#writePolicy();
  }

  /** With `versionOf`, the member is a further version of that application, and both are allowed. */
  async add(
    name: string,
    rules: { requireSessionBinding?: boolean; [field: string]: unknown } = {},
    { firstUrls = [] as string[], writesKeys = false, versionOf = null as TestApp | null } = {},
  ): Promise<FleetMember> {
    const { publicKey } = new X509Certificate(readFileSync(join(this.workspace.keys, 'root-ca.crt')));
    const pin = publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
    const files = createAgentDirectory({
      kmsUrls: [...firstUrls, `https://localhost:${this.port}`],
      withKeys: false,
      compose: { name, key_provider: 'kms', key_provider_id: pin },
      sysConfig: { vm_config: JSON.stringify({ os_image_hash: IMAGE.toString('hex') }) },
    });
    const at = (file: string): string => join(files.path, file);
    const own = testApp(readFileSync(at('app-compose.json'), 'utf8'));
    const app = { ...own, appId: (versionOf ?? own).appId };
    const both = versionOf && { composeHashes: [versionOf, own].map(({ composeHash }) => composeHash.toString('hex')) };
    this.allow(app, { ...both, ...rules });
    const core = {
      simulator: { mock_attestation_seed: SEED.toString('hex') },
      provisioning: {
        bind_session: rules.requireSessionBinding ?? false,
        write_keys_file: writesKeys,
        ...(versionOf && { app_id: app.appId.toString('hex') }),
      },
      insecure_allow_external_trust_anchors: true,
      collateral_file: join(this.workspace.directory, 'collateral.json'),
      root_ca: { tdx: join(this.workspace.directory, DEVELOPMENT_ROOT_FILES.tdx) },
    };
    const config = files.config({
      default: { core },
      external: { enabled: false },
      'guest-api': { enabled: false },
      sockets: [['identity'], ['insecure-evidence'], ['tokens'], ['keys', 'insecure-evidence']].map((methods) => ({
        address: `unix:${at(`${methods[0]}.sock`)}`,
        methods,
      })),
      identity: { directory: at('svid'), tokens: [{ audience: 'sts.amazonaws.com', file: at('aws/token') }] },
    });
    const newAgent = () => createGuestAgentApp(config, { engineSocket: at('docker.sock') });
    let agent = newAgent();
    this.#closing.push(files.remove, () => agent.stop(500));
    await agent.start();
    const id = app.appId.toString('hex');
    return {
      app,
      spiffeId: `spiffe://${TRUST_DOMAIN}/app/${id}`,
      dnsName: `${id}.app.${TRUST_DOMAIN}`,
      dstackSock: files.dstackSock,
      tappdSock: files.tappdSock,
      identitySock: at('identity.sock'),
      evidenceSock: at('insecure-evidence.sock'),
      tokensSock: at('tokens.sock'),
      keysSock: at('keys.sock'),
      tokenFile: at('aws/token'),
      keysFile: files.keysFile,
      directory: at('svid'),
      async restart() {
        await agent.stop(500);
        agent = newAgent();
        await agent.start();
      },
    };
  }

  stopKms(): Promise<void> {
    return this.#kms.stop();
  }

  async stop(): Promise<void> {
    for (const close of this.#closing.toReversed()) await close();
  }

  #writePolicy(): void {
    const { policyFile } = this.workspace;
    const policy = { osImages: [IMAGE.toString('hex')], apps: Object.fromEntries(this.#apps) };
    writeFileSync(`${policyFile}.new`, JSON.stringify(policy));
    renameSync(`${policyFile}.new`, policyFile);
  }
}
