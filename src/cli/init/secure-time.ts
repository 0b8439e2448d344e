// `secure_time` is true unless app-compose.json says false. From upstream dstack 0.6.7 on, such a guest never boots on
// AWS, and on SEV-SNP only with Secure TSC, which few hosts have (notes/guest-agent.md section 3.2).
import type { ExpectFile } from '../../attestation/verdict/expect-file.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { Manifest, Previous } from '../shared/project/manifest.ts';
import { APP_COMPOSE } from '../shared/project/project.ts';
import { SETTINGS } from '../shared/project/settings.ts';

const WITH_SECURE_CLOCK: readonly string[] = ['tdx', 'gcp-tdx'];

export interface SecureTime {
  /** True if the file must get `"secure_time": false`, although no setting says so. */
  readonly isTurnedOff: boolean;
  readonly warnings: readonly string[];
}

/**
 * Decides `secure_time` for production. A deployed file is never changed for this reason alone, because a new compose
 * hash needs a new policy entry, and may lock the disk.
 * @param manifest as the user's files describe it
 * @param platforms those of the next expect.json
 * @throws CommandError USAGE if no value fits all platforms
 */
export function secureTimeFor(
  manifest: Manifest,
  platforms: readonly string[],
  { previous, published }: { readonly previous: Previous | null; readonly published: ExpectFile },
): SecureTime {
  const lacking = platforms.filter((platform) => !WITH_SECURE_CLOCK.includes(platform));
  const stops = (where: readonly string[]): string =>
    `from upstream dstack 0.6.7 on, a guest with secure_time does not boot on ${where.map(withCondition).join(' or ')}`;
  const remedy = `set secure_time = false in ${SETTINGS}, which gives a new compose hash`;
  const chosen = manifest.members['secure_time'];
  if (lacking.length === 0 || chosen !== undefined) {
    const onAws = chosen === true ? lacking.filter((platform) => platform !== 'sev-snp') : [];
    return { isTurnedOff: false, warnings: onAws.length === 0 ? [] : [`${stops(onAws)}: ${remedy}`] };
  }
  const isUnchanged = previous !== null && Buffer.from(manifest.text).equals(previous.bytes);
  if (isUnchanged && lacking.every((platform) => published.platforms?.includes(platform) ?? true)) {
    const warning = `${APP_COMPOSE} is left as it is, but ${stops(lacking)}. Before the image or the VMM is upgraded, ${remedy}`;
    return { isTurnedOff: false, warnings: [warning] };
  }
  if (lacking.length === platforms.length) return { isTurnedOff: true, warnings: [] };
  throw new CommandError(
    'USAGE',
    `${stops(lacking)}, and without it a TDX guest boots even if its host has set a wrong time. Set secure_time to true or false in ${SETTINGS}; nothing was written`,
  );
}

const withCondition = (platform: string): string => (platform === 'sev-snp' ? 'sev-snp without Secure TSC' : platform);
