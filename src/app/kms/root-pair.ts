import { join } from 'node:path';
import { verifyP256 } from '../../lib/crypto/p256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { unlessRefused } from '../../lib/errors/verification-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { firstHeader } from '../../kms/audit/epoch-log-files.ts';
import type { KmsConfig } from '../../kms/config/kms-config.ts';
import type { PublicRoots } from '../../kms/keys/keyring.ts';
import { assertMadeTogether } from '../../kms/keys/load-root-keys.ts';
import { readOptionalText } from '../../kms/store/key-files.ts';

/**
 * Checks that no root key has been exchanged, by what else the key directory holds. A directory without a record of its
 * first root has only what those keys have signed.
 * @param hasRecord true if `served-epochs.json` names the first root
 * @throws KeyStoreError STORE_MALFORMED
 */
export async function assertRootPair(
  config: KmsConfig,
  roots: readonly PublicRoots[],
  hasRecord: boolean,
): Promise<void> {
  const { certDir, keyringDir, persist, expectedRoots } = config;
  if (!persist) return;
  const directory = keyringDir ?? certDir;
  const info = await readOptionalText(directory, 'bootstrap-info.json');
  for (const root of roots) assertMadeTogether(root, info);
  if (info !== null || hasRecord) return;

  const pem = (await readOptionalText(certDir, 'rpc.crt')) ?? '';
  const leftOver =
    keyringDir === null ? '' : `, or remove ${join(certDir, 'rpc.crt')} if it is left over from other keys`;
  const leaf = unlessRefused(() => parseCertificate(parsePemChain(pem, 1)[0] ?? new Uint8Array()));
  if (leaf !== null && !roots.some(({ rootCaKey }) => verifyP256(rootCaKey.spki, leaf.tbs, leaf.signature)))
    throw new KeyStoreError(
      'STORE_MALFORMED',
      `root-ca.key is of another root than the rest, by rpc.crt: restore the whole directory${leftOver}`,
    );
  const log = expectedRoots === null ? await firstHeader(join(directory, 'audit')) : null;
  if (log !== null && !roots.some(({ k256 }) => hex(k256.publicKey) === log.root))
    throw new KeyStoreError(
      'STORE_MALFORMED',
      'root-k256.key is of another root than the audit log beside it: restore the whole directory, or name the right root in core.expected_root',
    );
}
