import { expect, it } from 'vitest';
import { createAttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.js';
import { appInfo } from '../../src/attestation/evidence/measurements.js';
import { recordingJson } from '../../src/attestation/recording.js';
import { recordedSources } from '../../src/attestation/sources.js';
import { ownAppInfo } from '../../src/guest-agent/own-app-info.js';
import { sha256 } from '../../src/lib/crypto/sha256.js';
import { developmentRoots } from '../../src/simulator/roots.js';
import { vendorAnswers } from '../../src/simulator/vendor-answers.js';
import { machineNamed, PLATFORMS } from '../support/any-platform.js';
import { clock, SEED, testApp } from '../support/development-kms.js';

const app = testApp('own');
const sources = recordedSources(recordingJson(vendorAnswers(SEED, { now: clock() })));
const verifier = createAttestationVerifier({ roots: developmentRoots(SEED), ...sources, clock });

it.each(PLATFORMS)('an agent on %s names the device that a verifier finds', async (platform) => {
  const attestation = await machineNamed(platform, app).attest(new Uint8Array(64));
  const { deviceId } = appInfo(await verifier.verify(attestation), { view: 'runtime' });
  expect(ownAppInfo(attestation).deviceId).toEqual(deviceId);
  expect(deviceId).not.toEqual(sha256());
});
