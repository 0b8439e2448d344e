import { expect, it } from 'vitest';
import { createAttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.ts';
import { appInfo } from '../../src/attestation/evidence/measurements.ts';
import { recordingJson } from '../../src/attestation/recording.ts';
import { recordedSources } from '../../src/attestation/sources.ts';
import { ownAppInfo } from '../../src/guest-agent/own-app-info.ts';
import { sha256 } from '../../src/lib/crypto/sha256.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { machineNamed, PLATFORMS } from '../support/any-platform.ts';
import { clock, SEED, testApp } from '../support/development-kms.ts';

const app = testApp('own');
const sources = recordedSources(recordingJson(vendorAnswers(SEED, { now: clock() })));
const verifier = createAttestationVerifier({ roots: developmentRoots(SEED), ...sources, clock });

it.each(PLATFORMS)('an agent on %s names the device that a verifier finds', async (platform) => {
  const attestation = await machineNamed(platform, app).attest(new Uint8Array(64));
  const { deviceId } = appInfo(await verifier.verify(attestation), { view: 'runtime' });
  expect(ownAppInfo(attestation).deviceId).toEqual(deviceId);
  expect(deviceId).not.toEqual(sha256());
});
