import { contractFunction as view, type Hex } from './abi.ts';

/** Getters of DstackKms (notes/kms.md section 17, notes/epochs.md section 9). */
export const KMS = {
  gatewayAppId: view<[], string>('gatewayAppId()', 'string')(),
  appImplementation: view<[], Hex>('appImplementation()', 'address')(),
  kmsInfo: view<[], [k256: Hex, ca: Hex, quote: Hex, eventLog: Hex]>('kmsInfo()', 'bytes,bytes,bytes,bytes')(),
  proxiableUUID: view<[], Hex>('proxiableUUID()', 'bytes32')(),
  rootEpochCount: view<[], bigint>('rootEpochCount()', 'uint256')(),
  currentRootEpoch: view<[], [epoch: bigint, hash: Hex]>('currentRootEpoch()', 'uint256,bytes32')(),
  sevSnpTcbRequirements: view<[], string>('sevSnpTcbRequirements()', 'string')(),
  rootEpoch: view<[bigint], [ca: Hex, k256: Hex, evidenceUrl: string, hash: Hex]>(
    'rootEpoch(uint256)',
    'bytes,bytes,string,bytes32',
  ),
  registeredApps: view<[Hex], boolean>('registeredApps(address)', 'bool'),
  currentAppEpoch: view<[Hex], bigint>('currentAppEpoch(address)', 'uint256'),
};

/** Getters of DstackApp. */
export const APP = {
  currentAppEpoch: view<[], bigint>('currentAppEpoch()', 'uint256')(),
  listsVersion: view<[bigint, Hex], boolean>('allowedComposeHashesAtEpoch(uint256,bytes32)', 'bool'),
  allowAnyOsImage: view<[], boolean>('allowAnyOsImage()', 'bool')(),
  allowAnyDevice: view<[], boolean>('allowAnyDevice()', 'bool')(),
};
