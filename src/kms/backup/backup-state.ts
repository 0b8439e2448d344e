// A backup holds a state besides its keys (spec/backup.md section 1.1). The part that must not get lost is a stanza in
// each share: age skips it, and the roots sign it with the header.
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import type { HeldHashes } from '../epochs/served-epochs.ts';
import type { ServedRecord } from '../keys/stored-epochs.ts';
import { readSentRecord, type SentRecord, servedUpTo, writeSentRecord } from '../epochs/served-record.ts';
import { hashesOf } from '../keys/keyring.ts';
import type { Backup, BackupHeader } from './backup-file.ts';

const TYPE = 'dstack-kms-state';
const STANZA = new RegExp(`\n-> ${TYPE} (\\d{1,4}) (\\d{1,4}) ([0-9a-f]{64})(?: ([!-~]{1,253}))?\n`);
const SETTINGS_TYPE = 'dstack-kms-settings';
const SETTINGS_STANZA = new RegExp(`\n-> ${SETTINGS_TYPE} ([\\w-]+)\n`);
export const PARTIAL_RECORD = 'not all app epochs and leaks fit into a backup: restore it only under the newest policy';

export interface KmsState {
  readonly served: ServedRecord;
  /** The name of the KMS; "" if it has none on record. */
  readonly domain: string;
  /** The digest of its shared settings. */
  readonly settings?: Uint8Array;
}

export interface BackupState extends KmsState {
  readonly served: SentRecord;
  /** True when the member `served` was removed, and said more than the stanza does. */
  readonly isStripped: boolean;
  /** True for a backup without the stanza, which reads as if only the first root had been served. */
  readonly isUnknown?: true;
}

/** The arguments of each stanza, and the member `served`. */
export function writeState(
  { served: record, domain, settings }: KmsState,
  header: Pick<BackupHeader, 'roots'>,
): { readonly stanzas: readonly string[][]; readonly served: string } {
  const { rootEpoch, oldestRootEpoch = rootEpoch } = record;
  const served = writeSentRecord(record, hashesIn(header));
  const name = /^[!-~]{1,253}$/.test(domain) ? [domain] : [];
  const stanzas = [[TYPE, String(rootEpoch), String(oldestRootEpoch), hashOf(served), ...name]];
  if (settings?.length) stanzas.push([SETTINGS_TYPE, Buffer.from(settings).toString('base64url')]);
  return { stanzas, served };
}

/** Authentic once the signatures are verified. @throws FormatError */
export function readState(backup: Backup): BackupState {
  const share = Buffer.from(backup.holders[0]?.share.replace(/^-----.*$/gm, '') ?? '', 'base64');
  const [, rootEpoch, oldest, hash, domain = ''] = STANZA.exec(share.toString('latin1')) ?? [];
  const roots = hashesIn(backup);
  if (hash === undefined) return { served: servedUpTo(roots, 0), domain: '', isStripped: false, isUnknown: true };
  const text =
    backup.served ??
    writeSentRecord({ ...servedUpTo(roots, Number(rootEpoch)), oldestRootEpoch: Number(oldest) }, roots);
  const isStripped = hashOf(text) !== hash;
  if (isStripped && backup.served !== undefined)
    throw new FormatError('is damaged or forged: its record of served epochs is not the signed one');
  const [, settings] = SETTINGS_STANZA.exec(share.toString('latin1')) ?? [];
  return {
    served: { ...readSentRecord(text, roots), ...(isStripped && { isPartial: true }) },
    domain,
    isStripped,
    ...(settings !== undefined && { settings: Buffer.from(settings, 'base64url') }),
  };
}

export function hashesIn({ roots }: Pick<BackupHeader, 'roots'>): HeldHashes {
  return hashesOf(
    roots.map(({ caPubkey, k256Pubkey }) => ({
      rootCaKey: { spki: readHex(caPubkey) },
      k256: { publicKey: readHex(k256Pubkey) },
    })),
  );
}

function hashOf(text: string): string {
  return hex(sha256(Buffer.from(text)));
}
