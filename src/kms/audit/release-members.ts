import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { stripForCertificate } from '../../attestation/wire/strip.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { AuditKeys } from './log-checkpoint.ts';
import { foundTcbStatus, type Release } from '../release/release-log.ts';

/** Once for each connection: a caller's evidence does not change. */
const evidenceDigest = perObject(({ attestation }: VerifiedAttestation) => ({
  text: hex(sha256(encodeAttestation(stripForCertificate(attestation)))),
}));

/** What the log says about a release. No key, no secret. */
export function releaseMembers(
  { method, peer, verified, admission, keyName, client, certificate, token }: Release,
  keys: AuditKeys,
): object {
  const { bootInfo, imageChecked, unchecked, policyVersion, policyRevision, keyEpochs, leakedAppEpoch } = admission;
  const { teeVariant, appId, instanceId, deviceId, osImageHash, composeHash, mrAggregated, mrSystem } = bootInfo;
  const { platform } = verified;
  return {
    release: method,
    peer,
    appId,
    instanceId,
    deviceId,
    composeHash,
    osImageHash,
    imageChecked,
    unchecked,
    mrAggregated,
    mrSystem,
    teeVariant,
    tcbStatus: foundTcbStatus(verified),
    advisoryIds: bootInfo.advisoryIds,
    ...(platform.kind === 'sev-snp' ? { revocationChecked: platform.revocationChecked } : {}),
    ...(platform.kind === 'gcp-tdx' ? { gcpProject: bootInfo.gcpProject } : {}),
    evidence: evidenceDigest(verified).text,
    policy: policyVersion,
    ...(admission.policyHeads === undefined ? {} : { policyHeads: admission.policyHeads }),
    ...(policyRevision === undefined ? {} : { policyRevision }),
    ...(keyEpochs.rootEpoch === 0 && keyEpochs.appEpoch === 0 ? {} : keyEpochs),
    ...(leakedAppEpoch === undefined ? {} : { leakedAppEpoch }),
    ...(client === undefined ? {} : { client }),
    ...(keyName === undefined ? {} : { key: keys.nameTag(appId, keyName), keyVersion: 1 }),
    ...(certificate === undefined ? {} : { certificate: { ...certificate, appId: undefined, instanceId: undefined } }),
    ...(token === undefined ? {} : { token }),
  };
}
