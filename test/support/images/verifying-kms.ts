import { createKmsApp } from '../../../src/app/kms/kms.js';
import { type Log, SILENT } from '../../../src/lib/log/log.js';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.js';
import { cleanups } from '../cleanups.js';
import { attestedClient, clock, configOf, createWorkspace } from '../development-kms.js';
import { portOf } from '../recorded-kms.js';

/** A KMS whose policy allows everybody, so that only its own verification can refuse. */
export async function startKms(
  image: Record<string, unknown> = {},
  more: Record<string, unknown> = {},
  log: Log = SILENT,
): Promise<number> {
  const config = configOf(createWorkspace(), {
    auth_api: { type: 'dev' },
    enforce_self_authorization: false,
    onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
    sev_snp_key_release: true,
    image,
    ...more,
  });
  const kms = createKmsApp(config, { clock, log });
  cleanups.push(() => kms.stop(500));
  await kms.start();
  return portOf(kms);
}

/** @param edit changes the VM configuration that the host gives the machine */
export function reconfigured(source: EvidenceSource, edit: (config: string) => string): EvidenceSource {
  return {
    ...source,
    async attest(reportData) {
      const made = await source.attest(reportData);
      return { ...made, stack: { ...made.stack, config: edit(made.stack.config) } };
    },
  };
}

export async function getKey(port: number, evidence: EvidenceSource): Promise<Record<string, unknown>> {
  const client = await attestedClient(port, evidence);
  const answer = (await client.call('GetKey', { name: 'n' })).json();
  client.close();
  return answer;
}
