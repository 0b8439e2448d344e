import { allowedPlatforms, type PlatformRules } from '../../../attestation/platform-rules.ts';
import { perObject } from '../../../lib/async/per-object.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { type AppRules, linesOfApp, POLICY_FORMAT, type PolicyParts } from './policy-format.ts';
import type { DeviceRules } from './policy-review.ts';
import { oldestStay } from './stays.ts';

type Apps = NonNullable<PolicyParts['apps']>;

/**
 * SHA-256 of a policy's meaning, in hex. Order, case, 0x, layout and spelt-out defaults do not count. A field that is
 * not set adds nothing, so a release that knows more fields gives the same digest.
 */
export function policyDigest({ general, kms, apps }: PolicyParts): string {
  const shared = general && {
    ...general,
    gatewayAppId: plainId(general.gatewayAppId),
    kmsContractAddr: plainId(general.kmsContractAddr),
    appImplementation: plainId(general.appImplementation),
    rootEpochs: general.rootEpochs.map((root, epoch) => ({ epoch, ...root })),
  };
  return digestOf([
    ...POLICY_FORMAT.lines({
      general: shared,
      kms: kms && withDevices(withPlatforms(kms), kms.mrAggregated),
      apps: null,
    }),
    ...Object.entries({ general, kms }).flatMap(([name, part]) => (part === null ? `no ${name}` : [])),
    ...(apps === null ? [] : appsLine(apps)),
  ]);
}

/** Kept, because anybody can ask for the digest and a file can have thousands of entries. */
const appsLine = perObject((apps: Apps): string[] => {
  const lines = oldestStay(apps).isStayUnreadable ? ['unreadable stay'] : [];
  for (const [id, entry] of apps) {
    lines.push(`apps.${id}`);
    if (typeof entry === 'string') lines.push(`malformed ${id}`);
    else for (const line of meaningOf(entry)) lines.push(`apps.${id}.${line}`);
  }
  return [`apps ${digestOf(lines)}`];
});

/** Kept, because an edit leaves most entries as they are. */
const meaningOf = perObject((entry: AppRules): readonly string[] => [
  ...linesOfApp('', {
    ...withDevices(withPlatforms(entry), entry.composeHashes),
    requireSessionBinding: entry.requireSessionBinding || null,
    minimumGpuVbios: entry.minimumGpuVbios?.toUpperCase() ?? null,
  }),
]);

/** Devices count only where they decide: an entry that lists no measurement allows nothing on any of them. */
function withDevices<Rules extends DeviceRules>(rules: Rules, measurements: readonly string[]): Rules {
  const allowAnyDevice = measurements.length === 0 || rules.allowAnyDevice === true;
  return { ...rules, allowAnyDevice, devices: allowAnyDevice ? [] : rules.devices };
}

function withPlatforms<Rules extends PlatformRules>(rules: Rules): Rules {
  return { ...rules, platforms: allowedPlatforms(rules) };
}

const plainId = (text: string): string => /^(?:0x)?([0-9a-f]{40})$/.exec(text.toLowerCase())?.[1] ?? text;

const digestOf = (lines: readonly string[]): string =>
  hex(sha256(Buffer.from(JSON.stringify([...new Set(lines)].toSorted()))));
