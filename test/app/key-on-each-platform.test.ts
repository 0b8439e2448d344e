import { spawn, spawnSync } from 'node:child_process';
import { developmentSnpMinimum } from '../../src/simulator/snp/snp-machine.ts';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { expect, it, onTestFinished, vi } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import type { PlatformEvidence } from '../../src/attestation/evidence/attestation.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { sha256 } from '../../src/lib/crypto/sha256.ts';
import { bootstrap, caPublicKey } from '../../src/cli/dev/bootstrap.ts';
import type { DstackProcess } from '../../src/cli/dev/child.ts';
import { tlsClient } from '../../src/cli/dev/http.ts';
import { computeKmsMeasurement } from '../../src/cli/fleet/machines/simulated-measurement.ts';
import { createWorkspace, type Workspace } from '../../src/cli/dev/workspace.ts';
import { developmentAwsImage } from '../../src/simulator/nitro/nitro-tpm-image.ts';
import { developmentOsImage } from '../../src/simulator/os-image.ts';
import { createAgentDirectory } from '../support/agent-directory.ts';
import { temporaryFolder } from '../support/images/small-image.ts';
import { DSTACK } from '../support/kms-process.ts';
import { call } from '../support/running-agent.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { hex, unhex } from '../support/vectors.ts';

// Current machines get their keys from a KMS that runs on a kms.toml of dstack 0.6 and verifies their images. HAProxy
// passes TLS on by its server name, as dstack-gateway does. Only the hardware is simulated.

vi.setConfig({ testTimeout: 120_000 });

const IMAGE = developmentOsImage(sha256('current image'), 4);
const AWS_IMAGE = developmentAwsImage(sha256('current image'));
const ENVIRONMENT = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin` };

interface Site extends Workspace {
  readonly proxyPort: number;
}

/** Starts a process that ends with the test. */
function start([name = '', ...args]: readonly string[]): DstackProcess & { output(): string } {
  const child = spawn(name, args, { env: ENVIRONMENT, stdio: ['ignore', 'ignore', 'pipe'] });
  let output = '';
  child.stderr.on('data', (chunk) => (output += String(chunk)));
  const failed = once(child, 'close').then(() => Promise.reject(new Error(`${name} ended: ${output}`)));
  const ended = failed.catch(() => undefined);
  const stop = async (): Promise<void> => {
    child.kill('SIGKILL');
    await ended;
  };
  onTestFinished(stop);
  return { name, pid: child.pid ?? -1, failed, stop, output: () => output };
}

function kmsToml({ directory, kmsPort, paths }: Workspace): string {
  const minimum = join(directory, 'minimum.json');
  writeFileSync(minimum, JSON.stringify(developmentSnpMinimum()));
  return `
[listeners.default]
address = "127.0.0.1"
port = ${kmsPort}

[core]
cert_dir = "${paths.keys}"
sev_snp_key_release = true
aws_nitro_tpm_key_release = true
nitro_enclave_key_release = false
image = { verify = true, cache_dir = "${directory}" }
onboard = { enabled = true, public_key_handover = true }
auth_api = { type = "file", file = { path = "${paths.policy}" } }
evidence = { source = "development", seed_file = "${directory}/seed" }

[core.attestation]
insecure_allow_external_trust_anchors = true
collateral_file = "${paths.collateral}"
sev_snp_tcb_requirements_file = "${minimum}"

[core.attestation.root_ca]
${stringify(paths.rootCa)}`;
}

function startProxy({ directory, kmsPort, proxyPort }: Site): void {
  const file = join(directory, 'haproxy.cfg');
  writeFileSync(
    file,
    `global
  maxconn 64
defaults
  mode tcp
  timeout connect 30s
  timeout client 60s
  timeout server 60s
frontend tls
  bind 127.0.0.1:${proxyPort}
  tcp-request inspect-delay 30s
  tcp-request content accept if { req.ssl_hello_type 1 }
  use_backend kms if { req.ssl_sni -i localhost }
backend kms
  server kms 127.0.0.1:${kmsPort}
`,
  );
  start(['haproxy', '-db', '-f', file]);
}

async function getMeta(site: Site, host: string): Promise<unknown> {
  const client = tlsClient(`https://${host}:${site.proxyPort}`, join(site.paths.keys, 'root-ca.crt'), null);
  return client.get('/prpc/GetMeta').finally(() => client.close());
}

function startGuest(
  site: Site,
  compose: string,
  vmConfig: object,
  simulator: object,
): { readonly agent: ReturnType<typeof start>; readonly socket: string } {
  const guest = createAgentDirectory({
    withKeys: false,
    kmsUrls: [`https://localhost:${site.proxyPort}`],
    sysConfig: { vm_config: JSON.stringify(vmConfig) },
  });
  onTestFinished(() => guest.remove());
  writeFileSync(join(guest.path, 'app-compose.json'), compose);
  const core = {
    simulator: { mock_attestation_seed: hex(site.seed), ...simulator },
    insecure_allow_external_trust_anchors: true,
    root_ca: site.paths.rootCa,
  };
  return {
    agent: start([...DSTACK, 'agent', '--config', guest.configFile({ default: { core } })]),
    socket: guest.dstackSock,
  };
}

/** Bootstraps the KMS and registers an application. @returns its compose file */
async function startKms(site: Site): Promise<string> {
  const measured = await computeKmsMeasurement(site);
  const policy = {
    osImages: [measured.osImageHash, hex(IMAGE.osImageHash), AWS_IMAGE.os_image_hash],
    kms: { mrAggregated: [measured.mrAggregated], allowAnyDevice: true },
  };
  writeFileSync(site.paths.policy, JSON.stringify(policy));
  writeFileSync(site.paths.kmsConfig, kmsToml(site));
  const kms = start([...DSTACK, 'kms', '--config', site.paths.kmsConfig]);
  await bootstrap(site, kms, measured);
  const compose = JSON.stringify({
    manifest_version: 2,
    name: 'app',
    runner: 'bash',
    key_provider: 'kms',
    key_provider_id: caPublicKey(site),
  });
  const hash = hex(sha256(compose));
  writeFileSync(
    site.paths.policy,
    JSON.stringify({
      ...policy,
      apps: {
        [hash.slice(0, 40)]: {
          composeHashes: [hash],
          allowAnyDevice: true,
          platforms: ['tdx', 'sev-snp', 'nitro-tpm'],
        },
      },
    }),
  );
  await vi.waitFor(() => getMeta(site, 'localhost'), 60_000);
  return compose;
}

function formatOf(platform: PlatformEvidence): string {
  if (platform.kind === 'tdx') return `TDX quote ${platform.quote[0]}, body type ${platform.quote[48]}`;
  return platform.kind === 'sev-snp' ? `SEV-SNP report ${platform.report[0]}` : platform.kind;
}

it('gives getKey("my-api-key") to a TDX, an SEV-SNP and a NitroTPM guest', async ({ task, skip }) => {
  task.meta.exercises = 'a real proxy that routes by SNI';
  if (spawnSync('haproxy', ['-v'], { env: ENVIRONMENT }).status !== 0) {
    if (process.env['REQUIRE_DEVICES'] === '1') throw new Error('haproxy is not installed');
    skip('haproxy is not installed');
  }
  const workspace = createWorkspace(temporaryFolder(), { kms: await sparePort(), agent: 0 }, Date.now() / 1000);
  const site = { ...workspace, proxyPort: await sparePort() };
  startProxy(site);
  const compose = await startKms(site);
  await expect(getMeta(site, '127.0.0.1'), 'without a server name').rejects.toMatchObject({ code: 'ECONNRESET' });

  const keys = new Map<string, string>();
  for (const [vmConfig, simulator] of [
    [IMAGE.tdx, { machine: 'tdx', tdx_quote_format: 'v5-type4' }],
    [IMAGE.snp, { machine: 'sev-snp', snp_report_version: 5 }],
    [AWS_IMAGE, { machine: 'nitro-tpm' }],
  ] as const) {
    const { agent, socket } = startGuest(site, compose, vmConfig, simulator);
    const client = new DstackClient(socket);
    await Promise.race([agent.failed, vi.waitFor(() => client.info(), { timeout: 60_000 })]);
    const { json } = await call(socket, 'http://localhost/Attest', { report_data: '01' });
    keys.set(
      formatOf(decodeAttestation(unhex(String(json['attestation']))).platform),
      hex(await client.getKey('my-api-key')),
    );
  }
  expect([...keys.keys()]).toEqual(['TDX quote 5, body type 4', 'SEV-SNP report 5', 'aws-nitro-tpm']);
  expect([...new Set(keys.values())]).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/)]);

  // This guest names the allowed image, and has booted another.
  const { agent } = startGuest(site, compose, { ...IMAGE.tdx, tdx_measurement: null }, {});
  await expect.poll(() => agent.output(), { timeout: 60_000 }).toContain('Failed to verify os image hash');
});
