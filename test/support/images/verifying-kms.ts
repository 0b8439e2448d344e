import { type Log, SILENT } from '../../../src/lib/log/log.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { attestedClient, clock } from '../development-kms.ts';
import { Replica, STANDALONE } from '../kms/replica.ts';

/** A KMS whose policy allows everybody, so that only its own verification can refuse. @returns its port */
export async function verifyingKms(
  image: Record<string, unknown> = {},
  more: Record<string, unknown> = {},
  log: Log = SILENT,
): Promise<number> {
  const core = { ...STANDALONE, auth_api: { type: 'dev' }, sev_snp_key_release: true, image, ...more };
  return (await Replica.start({ core, overrides: { clock, log } })).port;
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
