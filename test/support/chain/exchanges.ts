import type { BootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import type { AbiValue, Hex } from '../../../src/kms/policy/chain/abi.ts';
import type { DecisionRequest } from '../../../src/kms/policy/chain/requests.ts';
import { captureText } from '../conformance.ts';
import type { RpcResponse } from './rpc-proxy.ts';

export interface Exchange {
  readonly name: string;
  readonly state?: string;
  readonly function?: string;
  readonly args?: readonly AbiValue[];
  readonly input?: BootInfo & {
    operation?: DecisionRequest['operation'];
    requestedRootEpoch?: number;
    requestedAppEpoch?: number;
  };
  readonly request: { readonly method: string; readonly params: readonly [{ to: Hex; data: Hex }] };
  readonly response: RpcResponse;
  readonly decoded?: Readonly<Record<string, unknown>>;
  readonly revert?: boolean;
}

export interface RecordedTransaction {
  readonly function: string;
  readonly args: readonly AbiValue[];
  readonly to: Hex;
  readonly data: Hex;
}

/** The lines of recordings in `chain/` of the conformance vectors. */
export function recorded<T = Exchange>(...names: string[]): T[] {
  return names
    .flatMap((name) => captureText(`chain/${name}.jsonl`).trim().split('\n'))
    .map((line) => JSON.parse(line) as T);
}
