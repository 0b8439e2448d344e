import { createHash } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { measuredName } from '../../attestation/key-providers.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { osImageHashOf } from '../../attestation/evidence/vm-config.ts';
import { MAX_ATTESTATION_BYTES } from '../../attestation/wire/limits.ts';
import { noGpus } from '../../attester/gpu/no-gpus.ts';
import { readConfiguredFile } from '../../lib/config/load-file.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { parseJsonDocument } from '../../client/json-document.ts';
import { developmentBanner } from '../../simulator/banner.ts';
import { createFixtureEvidence } from '../../simulator/fixture-platform.ts';
import { createDevelopmentGpus } from '../../simulator/gpu/gpus.ts';
import { createMachine } from '../../simulator/machines.ts';
import { assertNoTeeDevice } from '../../simulator/refuse-real-tee.ts';
import { createDevelopmentCollateralGetter } from '../../simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../simulator/tdx/tdx-pki.ts';
import { type AgentPlatform, appIdOf, type PlatformInputs } from './platform.ts';

/** The agent on recorded evidence (notes/guest-agent.md section 12). @throws ConfigError, VerificationError */
export function fixturePlatform({ core, clock }: PlatformInputs): AgentPlatform {
  const { attestationFile, patchReportData, mockAttestationSeed: seed } = core.simulator;
  const attestation = readConfiguredFile(attestationFile ?? '', MAX_ATTESTATION_BYTES);
  const evidence = createFixtureEvidence({
    attestation,
    patchReportData,
    seed: seed === null ? null : Buffer.from(seed, 'hex'),
    clock,
  });
  return {
    evidence,
    gpus: noGpus('a recording has none'),
    simulatorForm: true,
    measuresProvisioning: false,
    banner: developmentBanner(evidence.variant, evidence.roots),
    collateral: evidence.collateral,
  };
}

/**
 * The agent on the development platform of a seed.
 * @throws EvidenceSourceError NOT_THIS_PLATFORM on a machine with a TEE device; as `createMachine`
 */
export function developmentPlatform({ core, compose, vmConfig, clock }: PlatformInputs): AgentPlatform {
  assertNoTeeDevice();
  const seed = Buffer.from(core.simulator.mockAttestationSeed ?? '', 'hex');
  const appId = appIdOf(core, compose);
  const named = osImageHashOf(vmConfig, { unwrap: false });
  const { machine, gpus: count } = core.simulator;
  const gpus = count === 0 || machine === 'nitro-enclave' ? null : createDevelopmentGpus({ seed, count, clock });
  const { evidence, roots } = createMachine(machine, {
    seed,
    clock,
    imageHash: named.length === 0 ? new Uint8Array(32) : named,
    vmConfig,
    appId,
    composeHash: compose.hash,
    instanceId: instanceIdOf(seed, appId, compose),
    gpuEvent: gpus?.boot.event,
    keyProvider: { name: measuredName(compose.keyProvider), id: hex(compose.keyProviderId) },
    tdxQuoteFormat: core.simulator.tdxQuoteFormat,
    snpReportVersion: core.simulator.snpReportVersion,
    eventVersion: compose.eventLogVersion,
  });
  return {
    evidence: slowed(evidence, core.simulator.quoteDelayMs),
    gpus: gpus?.source ?? noGpus('this machine has none'),
    simulatorForm: false,
    measuresProvisioning: true,
    banner: developmentBanner(evidence.variant, roots),
    // The development KMS is a TDX machine of the same seed, whatever platform the agent imitates.
    collateral: createDevelopmentCollateralGetter(createDevelopmentTdxPki(seed), clock),
  };
}

/** Delays evidence, to imitate slow hardware. */
function slowed<T extends EvidenceSource>(evidence: T, delayMs: number): T {
  if (delayMs === 0) return evidence;
  return {
    ...evidence,
    attest: async (reportData, options) => delay(delayMs).then(() => evidence.attest(reportData, options)),
  };
}

/**
 * There is one machine for each seed, so an application's instance id on it is always the same: SHA-256(seed ‖ app id), as
 * in the boot flow.
 */
function instanceIdOf(seed: Uint8Array, appId: Uint8Array, { text }: AppCompose): Uint8Array {
  if (parseJsonDocument(text || '{}', 'app compose').value('no_instance_id') === true) return new Uint8Array();
  return Uint8Array.from(createHash('sha256').update(seed).update(appId).digest().subarray(0, 20));
}
