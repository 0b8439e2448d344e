import type { SnpTcbRequirements } from '../../../attestation/sev-snp/tcb-requirements.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { createChainPolicy } from '../../../kms/policy/chain/chain-policy.ts';
import { readJsonFile } from '../../../lib/config/json-file.ts';
import { POLICY_FORMAT } from '../../../kms/policy/file/policy-format.ts';
import { createWebhookPolicy } from '../../../kms/policy/webhook/webhook-policy.ts';
import { PATIENCE_MS, type Trial, trial } from './trial.ts';

/** Which CPUs have a minimum TCB; nothing for a KMS that serves no SEV-SNP machines. */
export function trySnpMinimum({ sevSnpKeyRelease, authApi, attestation }: KmsConfig): readonly Promise<Trial>[] {
  if (!sevSnpKeyRelease) return [];
  return [
    trial('SEV-SNP', 'minimum TCB', async () => {
      const ofPolicy = (await published(authApi)) ?? null;
      const lists = [ofPolicy, attestation.sevSnpTcbRequirements].filter((list) => list !== null);
      const cpus = [...new Set(lists.flat().map(({ cpuid }) => cpuid))];
      if (cpus.length === 0) return { status: 'failed', says: 'the list is empty, so every CPU is refused' };
      return { says: `set for CPUID ${cpus.join(', ')}; other CPUs are refused` };
    }),
  ];
}

async function published(authApi: KmsConfig['authApi']): Promise<SnpTcbRequirements | undefined> {
  switch (authApi.type) {
    case 'chain': {
      const policy = createChainPolicy(authApi);
      return policy.sevSnpTcbRequirements().finally(() => policy.close());
    }
    case 'dev':
      return null;
    case 'webhook':
      return createWebhookPolicy({
        url: authApi.url,
        ca: authApi.ca,
        version: 'check',
        timeoutMs: PATIENCE_MS,
      }).sevSnpTcbRequirements();
    case 'file': {
      const { json, conflicts } = readJsonFile(authApi.path);
      const { general } = POLICY_FORMAT.understand(json, conflicts).parts;
      if (general === null) throw new PolicyError('BACKEND_ANSWER_INVALID', 'not known: the policy file has a mistake');
      return general.sevSnpTcbRequirements;
    }
  }
}
