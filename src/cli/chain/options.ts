import type { Hex } from '../../kms/policy/chain/abi.ts';
import type { NewKeysOptions } from '../shared-options.ts';
import type { RootEvidenceOptions } from '../shared/evidence/root-options.ts';

export type ChainAction = 'check' | 'register' | 'revoke';

export interface ChainOptions extends RootEvidenceOptions, NewKeysOptions {
  readonly config?: string;
  readonly rpcUrl?: readonly string[];
  readonly contract?: Hex;
  readonly chainId?: number;
  readonly blockTag?: string;
  readonly osImage?: readonly Hex[];
  readonly mrAggregated?: readonly Hex[];
  readonly kmsDevice?: readonly Hex[];
  readonly appId?: Hex;
  readonly composeHash?: readonly Hex[];
  readonly device?: readonly Hex[];
  readonly anyDevice?: boolean;
  readonly newApp?: string;
  readonly appImplementation?: Hex;
  readonly owner?: Hex;
  readonly rootEpoch?: number;
  readonly appEpoch?: number;
  readonly roots?: string;
  readonly evidenceUrl?: string;
  readonly activate?: boolean;
  readonly again?: boolean;
  readonly safe?: string;
  readonly explain?: string;
  readonly json?: boolean;
}
