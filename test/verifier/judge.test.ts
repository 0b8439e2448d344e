import { expect, it } from 'vitest';
import { NO_KNOWN_IMAGES } from '../../src/attestation/appraisal/known-images.ts';
import type { CertificateFetcher } from '../../src/attestation/certificate-fetcher.ts';
import { VerifierCache } from '../../src/attestation/evidence/verifier-cache.ts';
import { recordingJson } from '../../src/attestation/recording.ts';
import { recordedSources } from '../../src/attestation/sources.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { NamedImages } from '../../src/verifier/images/named-images.ts';
import { type Judge, judgeFor } from '../../src/verifier/judge.ts';
import { clock, NOW, SEED } from '../support/development-kms.ts';
import { temporaryFolder } from '../support/images/small-image.ts';
import { attestationOf, machineOn } from '../support/verifier/machines.ts';
import { VerificationClock } from '../../src/verifier/collateral/verification-clock.ts';
import { oneCheck } from '../support/verifier/one-check.ts';

it('charges turns and lookups to the sender', async () => {
  const recorded = recordedSources(recordingJson(vendorAnswers(SEED, { now: NOW })));
  const [turns, lookups]: [string[], unknown[]] = [[], []];
  const certificates: CertificateFetcher = {
    allows: () => true,
    fetch: (url, kind, sender) => (lookups.push(sender), recorded.certificates.fetch(url, kind)),
  };
  const [roots, sources] = [developmentRoots(SEED), { ...recorded, certificates }];
  const disk = { directory: temporaryFolder(), downloadUrl: null, timeoutMs: 1 };
  const judge: Judge = {
    roots,
    gpuRoots: [],
    sources,
    cache: new VerifierCache(),
    sevSnpTcbRequirements: undefined,
    references: NO_KNOWN_IMAGES,
    images: new NamedImages({ ...disk, log: SILENT, clock, peerShare: 1 }),
    inTurn: (sender, work) => (turns.push(sender), work()),
    time: new VerificationClock(clock, SILENT),
  };
  const { machine } = machineOn('sev-snp');
  const { platform } = await machine.attest(new Uint8Array(64));
  const report = platform.kind === 'sev-snp' ? platform.report : new Uint8Array();
  expect((await judgeFor('one', Buffer.from(await attestationOf(machine)), oneCheck({}), judge)).verdict.accepted).toBe(
    true,
  );
  expect((await judgeFor('other', report, oneCheck({}), judge)).verdict.accepted).toBe(true);
  expect([turns, [...new Set(lookups)]]).toEqual([
    ['one', 'other'],
    ['one', 'other'],
  ]);
});
