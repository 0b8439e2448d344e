import type { KmsConfig } from '../../kms/config/kms-config.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { NOTHING_SERVED, ServedEpochs } from '../../kms/epochs/served-epochs.ts';
import { mergedRecords } from '../../kms/epochs/served-record.ts';
import { hashesOf, type PublicRoots } from '../../kms/keys/keyring.ts';
import { activatedRoots } from '../../kms/audit/epoch-log-files.ts';
import { readServedRecord, servedRecordStore } from '../../kms/store/served-epochs-file.ts';
import { assertRootPair } from './root-pair.ts';

/**
 * What the KMS of this configuration has served, by its record and by its audit logs. Changes nothing.
 * @param roots those that it holds
 * @param received see `StoredKeySet.served`
 * @throws KeyStoreError STORE_MALFORMED
 */
export async function servedBefore(
  config: KmsConfig,
  roots: readonly PublicRoots[],
  warn: (text: string) => void,
  received = NOTHING_SERVED,
): Promise<ServedEpochs> {
  const found = await readServedRecord(config);
  const served = new ServedEpochs(mergedRecords(found.record, received), await servedRecordStore(config, found));
  const hashes = hashesOf(roots);
  if (served.rootConflict(hashes, 0) !== null)
    throw new KeyStoreError(
      'STORE_MALFORMED',
      `${found.path} is the record of other root keys: mount the volume with those, or remove the file if they are given up`,
    );
  await assertRootPair(config, roots, found.path !== null);
  const damage = served.damage(hashes, roots.length - 1);
  if (damage !== null) throw new KeyStoreError('STORE_MALFORMED', damage);
  for (const [epoch, root] of await activatedRoots(config)) {
    const held = roots[epoch];
    if (held !== undefined && hex(held.k256.publicKey) === root) served.adopt(hashes, epoch);
    else if (epoch > served.highestRootEpoch)
      warn(`by its audit log this KMS has served root ${root} as epoch ${epoch}, and it does not hold that root now`);
  }
  return served;
}
