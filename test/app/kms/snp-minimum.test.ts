import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createKmsServices } from '../../../src/app/kms/services.ts';
import { trustRoots } from '../../../src/verifier/config/trust.ts';
import { amdRoot } from '../../../src/attestation/roots/amd-roots.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { NO_SNP_ROOTS } from '../../../src/attestation/trust-roots.ts';
import { trySnpMinimum } from '../../../src/cli/kms/check/sev-snp.ts';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { admit } from '../../../src/kms/admission/admit.ts';
import { type Log, SILENT } from '../../../src/lib/log/log.ts';
import { createWebhookPolicy } from '../../../src/kms/policy/webhook/webhook-policy.ts';
import { developmentSnpRoot } from '../../../src/simulator/snp/snp-pki.ts';
import { everyPlatform } from '../../support/any-platform.ts';
import { attestedClient, clock, configOf, createWorkspace, IMAGE, SEED } from '../../support/development-kms.ts';
import { app, outcomeOf, rulesOf, snp, verified, selfOn } from '../../support/kms/callers.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { DEFAULT_PROOF_RULES } from '../../support/kms/gates.ts';
import { unguarded } from '../../support/kms/unguarded.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const MET = { cpuid: '00a10f11', bootloader: 10, tee: 2, snp: 23, microcode: 84 };
const MISSED = { ...MET, microcode: 85 };
const OTHER_CPU = { ...MET, cpuid: '00a10f12' };

const logTo = (warnings: string[]): Log => ({ ...SILENT, warn: (_, message) => void warnings.push(message) });

function fileOf(content: string | Uint8Array): string {
  const path = join(createWorkspace().directory, 'file');
  writeFileSync(path, content);
  return path;
}

const trustOf = (attestation: object) => completedConfig({ core: { attestation } }, 'test', {}).attestation;

async function startKms(local: object[]) {
  const workspace = createWorkspace();
  const apps = {
    [hex(app.appId)]: { composeHashes: [hex(app.composeHash)], allowAnyDevice: true, platforms: ['sev-snp'] },
  };
  const publish = (sevSnpTcbRequirements?: object[]) =>
    writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [hex(IMAGE)], apps, sevSnpTcbRequirements }));
  publish();
  const base = configOf(workspace, everyPlatform(workspace));
  const { sevSnpTcbRequirements } = trustOf({ sev_snp_tcb_requirements_file: fileOf(JSON.stringify(local)) });
  const config = { ...base, attestation: { ...base.attestation, sevSnpTcbRequirements } };
  const kms = createRootedKms(config, { clock });
  onTestFinished(async () => void (await kms.stop(500)));
  await kms.start();
  const client = await attestedClient(portOf(kms), snp({ reportVersion: 5 }));
  onTestFinished(() => client.close());
  const answerUnder = async (published?: object[]): Promise<string> => {
    publish(published);
    const answer = (await client.call('GetKey', { name: 'n' })).json();
    return 'key' in answer ? 'key' : String(answer['error']);
  };
  return { answerUnder, check: () => trySnpMinimum(config)[0] };
}

it('a higher minimum in the policy file applies to an open connection', async () => {
  const { answerUnder, check } = await startKms([MET]);
  expect(await answerUnder()).toBe('key');
  expect(await answerUnder([MISSED])).toContain('microcode 84 < 85');
  expect(await answerUnder([])).toBe('key');
  expect(await check()).toMatchObject({ status: 'ok' });
});

it('the policy can add a CPU, and an empty list alone refuses every CPU', async () => {
  const { answerUnder, check } = await startKms([]);
  expect(await answerUnder()).toContain('no minimum TCB is listed for CPUID 00a10f11');
  expect(await check()).toMatchObject({ status: 'failed' });
  expect(await answerUnder([OTHER_CPU, MET])).toBe('key');
});

it('the gate opens only with a minimum that no accepted status voids', () => {
  const workspace = createWorkspace();
  const open = (core: object) => () => configOf(workspace, { sev_snp_key_release: true, ...core });
  expect(open({ attestation: {} })).toThrow('core.sev_snp_key_release: needs a minimum firmware');
  for (const statuses of ['any', ['UpToDate', 'OutOfDate']]) {
    const appraisal = { accepted_tcb_statuses: statuses };
    expect(open({ appraisal })).toThrow('voids the minimum firmware');
    expect(open({ appraisal, sev_snp_key_release: false })).not.toThrow();
  }
  expect(open({ appraisal: { accepted_tcb_statuses: ['UpToDate', 'SWHardeningNeeded'] } })).not.toThrow();
});

it("no policy lowers the KMS's own minimum", async () => {
  const { answerUnder } = await startKms([MISSED]);
  for (const published of [undefined, [OTHER_CPU], [OTHER_CPU, MET]])
    expect(await answerUnder(published)).toContain('microcode 84 < 85');
  expect(() => trustOf({ sev_snp_tcb_requirements_file: fileOf('[{},]') })).toThrow(
    /requirements_file: .*trailing comma/,
  );
});

it('the minimum of a policy service is kept for a second, and no failure lifts it', async () => {
  let [status, requirements, time] = [404, '', 0];
  const server = createServer(({ url }, response) =>
    response.writeHead(url === '/sevSnpTcbRequirements' ? status : 500).end(JSON.stringify({ requirements })),
  );
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  const service = createWebhookPolicy({
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    version: '0',
    now: () => time,
  });
  const { rules } = rulesOf({ sevSnpKeyRelease: true });
  const authorizer = unguarded({ ...service, authorizeApp: rules.authorizer.authorizeApp });
  const request = { verified: await verified(snp()), vmConfig: '', view: 'runtime', operation: 'app_get_key' } as const;
  const after = (ms: number, answer: number, list: unknown) => {
    [status, requirements, time] = [answer, JSON.stringify(list), time + ms];
    return admit(request, { ...rules, authorizer });
  };
  expect(await outcomeOf(() => after(1001, 503, []))).toBe('PolicyError BACKEND_UNAVAILABLE');
  expect((await after(1001, 404, [])).bootInfo.tcbStatus).toBe('');
  expect((await after(1001, 200, [])).bootInfo.tcbStatus).toBe('');
  expect((await after(1001, 200, [MET])).bootInfo.tcbStatus).toBe('UpToDate');
  expect(await outcomeOf(() => after(999, 200, [MISSED]))).toBe('accepted');
  expect(await outcomeOf(() => after(2, 200, [MISSED]))).toBe('AppraisalError TCB_STATUS_NOT_ACCEPTED');
  expect(await outcomeOf(() => after(1001, 404, []))).toBe('PolicyError BACKEND_UNAVAILABLE');
  expect(await outcomeOf(() => after(1001, 200, [{}]))).toBe('PolicyError BACKEND_ANSWER_INVALID');
});

it('a KMS on SEV-SNP holds itself to a minimum that is raised while it runs', async () => {
  let minimum = [MET];
  const [{ rules }, evidence] = [rulesOf({ sevSnpKeyRelease: true }), snp()];
  const authorizer = { ...rules.authorizer, sevSnpTcbRequirements: async () => minimum };
  const self = selfOn(evidence, { ...rules, authorizer });
  await self.check();
  minimum = [MISSED];
  await expect(self.check()).rejects.toMatchObject({ cause: { code: 'TCB_STATUS_NOT_ACCEPTED' } });
});

it("AMD's roots are trusted by default, and naming one needs no insecure flag", () => {
  const warnings: string[] = [];
  const rootsOf = (rootCa: object) => trustRoots(trustOf({ root_ca: rootCa }).rootCa, logTo(warnings), true).sevSnp;
  expect(rootsOf({})).toEqual(vendorRoots().sevSnp);
  expect(rootsOf({ sev_snp_milan: fileOf(amdRoot('Milan')) })).toEqual({
    ...NO_SNP_ROOTS,
    Milan: amdRoot('Milan'),
  });
  expect(warnings).toEqual([]);
  expect(() => rootsOf({ sev_snp_milan: fileOf(developmentSnpRoot(SEED, 'Milan')) })).toThrow('insecure_allow');
  expect(() => rootsOf({ gcp_tpm: fileOf(amdRoot('Milan')) })).toThrow('insecure_allow');
});

it("a development policy, which allows every machine, does not trust AMD's built-in roots", async () => {
  const workspace = createWorkspace();
  const base = configOf(workspace, { ...everyPlatform(workspace), auth_api: { type: 'dev' } });
  const rootCa = { ...base.attestation.rootCa, sevSnpGenoa: null, sevSnpMilan: null, sevSnpTurin: null };
  const { verifier, close } = await createKmsServices(
    { ...base, attestation: { ...base.attestation, rootCa } },
    { clock },
  );
  onTestFinished(() => close());
  await expect(verifier.verify(await snp().attest(new Uint8Array(64)))).rejects.toMatchObject({
    code: 'SNP_ROOT_NOT_CONFIGURED',
  });
});

it('the policy can only raise the minimum, and the revocation list is needed', async () => {
  const workspace = createWorkspace();
  const apps = {
    [hex(app.appId)]: { composeHashes: [hex(app.composeHash)], allowAnyDevice: true, platforms: ['sev-snp'] },
  };
  const machine = await verified(snp({ reportVersion: 5 }));
  const outcome = async (local: object, published: object, revocationChecked: boolean) => {
    const policy = { osImages: [hex(IMAGE)], apps, sevSnpTcbRequirements: [published] };
    writeFileSync(workspace.policyFile, JSON.stringify(policy));
    const base = configOf(workspace, everyPlatform(workspace));
    const { sevSnpTcbRequirements } = trustOf({ sev_snp_tcb_requirements_file: fileOf(JSON.stringify([local])) });
    const config = { ...base, attestation: { ...base.attestation, sevSnpTcbRequirements } };
    const { rules, close } = await createKmsServices(config, { clock });
    const given = { ...machine, platform: { ...machine.platform, revocationChecked } };
    const request = { verified: given, vmConfig: '', view: 'runtime', operation: 'app_get_key' } as const;
    return admit(request, { ...rules, ...DEFAULT_PROOF_RULES, authorizer: unguarded(rules.authorizer) })
      .then(() => 'admitted', String)
      .finally(() => close());
  };
  expect(await outcome(MET, MET, true)).toBe('admitted');
  expect(await outcome(MET, MISSED, true)).toContain('microcode 84 < 85');
  expect(await outcome(MISSED, MET, true)).toContain('microcode 84 < 85');
  expect(await outcome(MET, MET, false)).toContain('no current revocation list');
});
