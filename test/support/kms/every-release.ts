// A KMS for machines of every platform, and all that one machine can get from it.
import { randomBytes } from 'node:crypto';
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { onTestFinished } from 'vitest';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import { startPolicyService } from '../../../src/policy-service/policy-service.ts';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { PLATFORMS } from '../../../src/attestation/tee-variant.ts';
import { makeClientCertificate } from '../../../src/client/temp-ca-certificate.ts';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';
import { everyPlatform } from '../any-platform.ts';
import { clock, configOf, createWorkspace, machineOf, testApp } from '../development-kms.ts';
import { openSession } from '../session-client.ts';
import { verified } from './callers.ts';
import { openWindow } from './admin-client.ts';
import { serving } from './onboard-client.ts';
import { RELEASING } from './releasing-methods.ts';

export const RELEASED = 'released';
const METHODS = Object.entries(RELEASING).filter(([name]) => name.startsWith('KMS.'));

/** The same outcome for keys, certificates, tokens and the handover. */
export const everyMethod = (outcome: unknown) => Object.fromEntries(METHODS.map(([name]) => [name, outcome]));

/** @param calls has `dstack policy serve` decide, asked by these calls */
export async function kmsForEveryPlatform(core: object = {}, calls?: string) {
  const workspace = createWorkspace();
  onTestFinished(() => rmSync(workspace.directory, { recursive: true }));
  const write = (name: string, json: object): void => {
    writeFileSync(`${workspace.directory}/new`, JSON.stringify(json));
    renameSync(`${workspace.directory}/new`, `${workspace.directory}/${name}`);
  };
  write('policy.json', {});
  const cache = `${workspace.directory}/cache`;
  const settings = { ...everyPlatform(workspace), identity: { issuer: 'https://issuer.example' } };
  if (calls !== undefined) {
    const service = await startPolicyService({ policy: workspace.policyFile, host: '127.0.0.1', port: 0 });
    onTestFinished(() => service.stop());
    Object.assign(settings, { auth_api: { type: 'webhook', webhook: { url: service.url, calls } } });
  }
  const config = configOf(workspace, mergeDocuments(settings, { image: { cache_dir: cache }, ...core }));
  const kms = createKmsApp(config, { clock, evidence: machineOf(testApp('kms')) });
  onTestFinished(() => kms.stop(0));
  await kms.start();
  const port = await serving(kms);
  await openWindow(workspace);

  return {
    cache,
    auditFolder: `${workspace.keys}/audit`,
    listImages: (images: object) => write('images.json', images),
    /** Allows all that these machines claim, as applications and as KMSs, so that only `rules` and the KMS can refuse. */
    async allow(machines: readonly EvidenceSource[], rules: object = {}): Promise<void> {
      const infos = await Promise.all(machines.map(async (one) => bootInfo(await verified(one), { view: 'runtime' })));
      const entry = { allowAnyDevice: true, ...('gcpProjects' in rules ? {} : { platforms: PLATFORMS }), ...rules };
      const composeHashes = infos.map(({ composeHash }) => composeHash);
      write('policy.json', {
        osImages: infos.map(({ osImageHash }) => osImageHash),
        kms: { ...entry, mrAggregated: infos.map(({ mrAggregated }) => mrAggregated) },
        apps: Object.fromEntries(infos.map(({ appId }) => [appId, { ...entry, composeHashes }])),
      });
    },
    /** By method: `RELEASED`, or the refusal. */
    async outcomes(machine: EvidenceSource): Promise<Record<string, string>> {
      const { key, cert } = await makeClientCertificate(null, { evidence: machine, clock, random: randomBytes });
      const session = await openSession('prpc over HTTP/1.1', port, { key, cert });
      onTestFinished(session.close);
      const challenge = (await session.call('GetIdentityBundle')).bytes('challenge');
      const outcomes: Record<string, string> = {};
      for (const [method, { request, gives }] of METHODS) {
        const { json } = await session.call(method, await request({ machine, challenge }));
        outcomes[method] = gives in json ? RELEASED : String(json['error']);
      }
      return outcomes;
    },
  };
}
