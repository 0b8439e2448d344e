import { DiskTurns } from '../../lib/files/disk-turns.ts';
import { type CertificateStore, createCertificateStore, IMPORTED_FILE, PUBLISHED_FILE } from './certificate-store.ts';
import { type CollateralDirectory, createCollateralDirectory } from './collateral-directory.ts';
import { PckDirectory } from './pck-directory.ts';

/** The stores in a service's `collateral_cache_dir`. A disk that hangs makes them fail, as a broken one does. */
export interface CacheDisk {
  readonly collateral: CollateralDirectory;
  readonly chains: Pick<PckDirectory, 'read' | 'write'>;
  readonly published: CertificateStore;
  readonly imports: CertificateStore;
}

export function cacheDisk(directory: string): CacheDisk {
  const turns = DiskTurns.of(directory);
  const [collateral, chains] = [createCollateralDirectory(directory), new PckDirectory(directory)];
  const inTurns = (store: CertificateStore): CertificateStore => ({
    version: () => turns.run(() => store.version()),
    load: () => turns.run(() => store.load()),
    save: (responses) => turns.run(() => store.save(responses)),
  });
  return {
    collateral: {
      keys: () => turns.run(() => collateral.keys()),
      read: (key) => turns.run(() => collateral.read(key)),
      write: (key, set) => turns.run(() => collateral.write(key, set)),
    },
    chains: {
      read: (qeId) => turns.run(() => chains.read(qeId)),
      write: (chain) => turns.run(() => chains.write(chain)),
    },
    published: inTurns(createCertificateStore(directory, PUBLISHED_FILE)),
    imports: inTurns(createCertificateStore(directory, IMPORTED_FILE)),
  };
}
