import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createKmsServices, type KmsServices } from '../../../../src/app/kms/services.ts';
import type { Attestation } from '../../../../src/attestation/evidence/attestation.ts';
import { VerifierCache } from '../../../../src/attestation/evidence/verifier-cache.ts';
import { verifyQuoteBytes } from '../../../../src/attestation/evidence/verify.ts';
import { checkNitroTpmLaunch } from '../../../../src/attestation/launch/nitro-tpm-launch.ts';
import { verifyNsmDocument } from '../../../../src/attestation/nitro/verify.ts';
import { legacyAttestation } from '../../../../src/attestation/ra-tls/legacy-evidence.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { parseSnpReport } from '../../../../src/attestation/sev-snp/report.ts';
import { verifySnpReport } from '../../../../src/attestation/sev-snp/verify.ts';
import { decodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { createDevPolicy } from '../../../../src/kms/policy/kms-policy.ts';
import { type Admission, admit } from '../../../../src/kms/admission/admit.ts';
import { withLocalSnpMinimum } from '../../../../src/kms/authorization/snp-minimum.ts';
import { capture, captureJson, capturePath } from '../../../support/conformance.ts';
import { configOf, createWorkspace } from '../../../support/development-kms.ts';
import { temporaryFolder } from '../../../support/images/small-image.ts';
import { unhex } from '../../../support/vectors.ts';
import { unguarded } from '../../../support/kms/unguarded.ts';

// A capture cannot open an RA-TLS connection: nobody has its key. It gets what follows the handshake, from the verifier
// threads and the release checks of a configured KMS.

const field = (path: string): string => capturePath(`field/${path}`);
const NITRO_TPM = decodeAttestation(capture('field/nitro-tpm/attestation.bin'));
const { os_image_hash: AWS_IMAGE } = captureJson<{ os_image_hash: string }>('field/nitro-tpm/expected.json');

async function kmsAt(now: number, attestation: object): Promise<KmsServices> {
  const workspace = createWorkspace();
  const config = configOf(workspace, {
    handover: 'off',
    image: { verify: true, cache_dir: workspace.directory },
    sev_snp_key_release: 'sev_snp_tcb_requirements_file' in attestation,
    aws_nitro_tpm_key_release: true,
    attestation: { collateral_file: join(workspace.directory, 'collateral.json'), ...attestation },
  });
  const kms = await createKmsServices(config, { clock: () => now });
  onTestFinished(() => kms.close());
  return kms;
}

const trusting = (roots: object): object => ({ insecure_allow_external_trust_anchors: true, root_ca: roots });

async function admitted(
  { verifier, rules, config }: KmsServices,
  evidence: Attestation,
  vmConfig = '',
): Promise<Admission> {
  const policy = withLocalSnpMinimum(createDevPolicy('any'), config.attestation.sevSnpTcbRequirements);
  return admit(
    { verified: await verifier.verify(evidence), vmConfig, view: 'boot-time', operation: 'app_get_key' },
    // The captures are of running machines, whose keys we lack.
    { ...rules, authorizer: unguarded(policy), insecureKeysWithoutProof: true, clock: () => 0 },
  );
}

const checked = (osImageHash: string): object => ({ imageChecked: true, unchecked: [], bootInfo: { osImageHash } });

it("admits a real TDX guest with an image document of version 4, under Intel's root", async () => {
  const kms = await kmsAt(1_785_110_400, { collateral_file: field('tdx/image-v4.collateral.json') });
  const answer = captureJson<Record<'quote' | 'event_log' | 'vm_config', string>>('field/tdx/image-v4-getquote.json');
  const evidence = legacyAttestation(unhex(answer.quote), answer.event_log);
  expect(await admitted(kms, evidence, answer.vm_config)).toMatchObject(
    checked('1440bbf5b3a79bcef4bb6013d82d52c12d53fe8d19c21c65fb6b636865179ca1'),
  );
  await expect(
    admitted(kms, evidence, answer.vm_config.replace('"cpu_count":2', '"cpu_count":4')),
  ).rejects.toMatchObject({ code: 'ACPI_TABLES_MISMATCH' });
});

it('admits a real SEV-SNP launch, signed anew as version 5, but not with DebugSwap', async () => {
  const root = field('snp/development-root.pem');
  // This host reports SNP level 23 and runs 24. Without a minimum, TCB versions that differ count as out of date.
  const minimum = Buffer.from('[{"cpuid":"00a00f11","bootloader":4,"tee":0,"snp":23,"microcode":213}]');
  const kms = await kmsAt(1_790_000_000, {
    ...trusting({ sev_snp_milan: root }),
    // The chain of the capture names no revocation list.
    insecure_skip_amd_revocation: true,
    sev_snp_tcb_requirements_file: join(temporaryFolder({ minimum }), 'minimum'),
  });
  const guest = (file: string): Promise<Admission> => admitted(kms, decodeAttestation(capture(`field/snp/${file}`)));
  expect(await guest('attestation-v5.bin')).toMatchObject(
    checked('f69c8e5031ec2b269bbc08839ce02cb98ee255d695626f941f4b37b95946d352'),
  );
  await expect(guest('features-debug-swap.bin')).rejects.toMatchObject({ code: 'SNP_FEATURES_NOT_ALLOWED' });
});

it('admits a NitroTPM guest with the boot PCRs of a real instance', async () => {
  const kms = await kmsAt(1_790_000_000, trusting({ aws_nitro_tpm: field('nitro-tpm/development-root.pem') }));
  expect(await admitted(kms, NITRO_TPM)).toMatchObject(checked(AWS_IMAGE));
});

// These captures are not of dstack guests and name no application, so only some steps of a release apply to them.

it('verifies a real quote of body type 4 with its collateral source', async () => {
  const now = 1_791_504_586;
  const { sources } = await kmsAt(now, { collateral_file: field('tdx/v5-td15ex.collateral.json') });
  const options = { now, roots: vendorRoots(), collateral: sources.collateral, cache: new VerifierCache() };
  expect(await verifyQuoteBytes(capture('field/tdx/v5-td15ex.quote'), options)).toMatchObject({
    status: 'UpToDate',
    advisoryIds: [],
  });
});

it('verifies a real SEV-SNP report of version 5 with its certificate source', async () => {
  const now = 1_772_000_000;
  const { sources, config } = await kmsAt(now, { collateral_file: field('snp/genoa-v5.collateral.json') });
  const options = {
    now,
    roots: vendorRoots().sevSnp,
    certificates: sources.certificates,
    kdsUrl: config.attestation.amdKdsUrl,
  };
  const { validUntil } = await verifySnpReport(parseSnpReport(capture('field/snp/genoa-v5.report')), [], options);
  expect(validUntil).toBeGreaterThan(now);
});

it("verifies a real NitroTPM document under AWS's root, and its image", () => {
  const options = { nowMs: 1_770_113_523_000, root: vendorRoots().nitroEnclave, platform: 'aws-nitro-tpm' } as const;
  const { document } = verifyNsmDocument(capture('field/nitro-tpm/document.bin'), options);
  expect(() => checkNitroTpmLaunch(document, { hash: AWS_IMAGE, vmConfig: NITRO_TPM.stack.config })).not.toThrow();
});
