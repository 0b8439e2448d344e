// The options of a KMS client whose evidence the agent makes.
import { X509Certificate } from 'node:crypto';
import { DstackClient } from '@dstack/sdk';
import { recordedSources } from 'dstack-node/verify';

export const optionsOf = async ({ kmsUrl, kmsRoot, agentSocket, collateral, tdxRoot }) => ({
  urls: [kmsUrl],
  root: kmsRoot,
  attest: async (data) => Buffer.from((await new DstackClient(agentSocket).attest(data)).attestation, 'hex'),
  proofKey: await new DstackClient(agentSocket).getKey('dstack/kms-proof-v1'),
  sources: recordedSources(collateral),
  trustRoots: { tdx: new X509Certificate(tdxRoot).raw },
});
