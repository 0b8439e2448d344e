import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { AppOperation, CurrentEpochs, KmsOperation, WantedEpochs } from '../../authorization/app-authorizer.ts';
import {
  type AbiValue,
  type Call,
  contractFunction,
  type Hex,
  keccak,
  shownReason,
  ZERO_ADDRESS,
  ZERO_HASH,
} from './abi.ts';

export interface DecisionRequest {
  readonly as: 'app' | 'kms';
  readonly info: BootInfo;
  readonly operation: AppOperation | KmsOperation;
  readonly wanted?: WantedEpochs | undefined;
}

export interface ContractDecision {
  readonly isAllowed: boolean;
  readonly reason: string;
  /** Missing in results of the old calls. */
  readonly epochs?: CurrentEpochs;
}

export const MAX_EPOCH = 0xffff_ffffn;
export const EPOCH_TOO_LARGE = "the application's contract reports an app epoch of more than 32 bits";

const INFO = '(address,bytes32,address,bytes32,bytes32,bytes32,bytes32,string,string[])';
const REQUEST = `(${INFO},bytes32,(bool,uint256),(bool,uint256),string,bytes32)`;
const oldFunction = (name: string) =>
  contractFunction<[AbiValue], [boolean, string]>(`${name}(${INFO})`, 'bool,string');
const epochFunction = (name: string) =>
  contractFunction<[AbiValue], [boolean, string, string, bigint, Hex, bigint, bigint, Hex]>(
    `${name}(${REQUEST})`,
    '(bool,string,string,uint256,bytes32,uint256,uint256,bytes32)',
  );
const OLD = { app: oldFunction('isAppAllowed'), kms: oldFunction('isKmsAllowed') };
const WITH_EPOCHS = { app: epochFunction('authorizeApp'), kms: epochFunction('authorizeKms') };

/** For contracts before dstack 0.6.4. @throws PolicyError NOT_REGISTERED for a value that no contract can list */
export function oldCall({ as, info }: DecisionRequest): Call<ContractDecision> {
  const call = OLD[as](machine(info));
  return {
    ...call,
    decode(result) {
      const [isAllowed, reason] = call.decode(result);
      return { isAllowed, reason: shownReason(reason) };
    },
  };
}

/** Asks the contract of an application about no machine in particular. */
export function anyMachineCall(appId: Hex): Call {
  return OLD.app([appId, ZERO_HASH, ZERO_ADDRESS, ZERO_HASH, ZERO_HASH, ZERO_HASH, ZERO_HASH, '', []]);
}

/** For later contracts. @throws as `oldCall` */
export function epochCall({ as, info, operation, wanted }: DecisionRequest): Call<ContractDecision> {
  const call = WITH_EPOCHS[as]([
    machine(info),
    keccak(operation),
    optional(wanted?.appEpoch),
    optional(wanted?.rootEpoch),
    info.teeVariant,
    padded('launch ticket hash', info.launchTicketHash ?? '', 32),
  ]);
  return {
    ...call,
    decode(result) {
      const [isAllowed, reason, , root, rootHash, app, latest, latestHash] = call.decode(result);
      if (app > MAX_EPOCH) return { isAllowed: false, reason: EPOCH_TOO_LARGE };
      const epochs = {
        rootEpoch: Number(root),
        rootEpochHash: rootHash.slice(2),
        appEpoch: Number(app),
        latestRootEpoch: Number(latest),
        latestRootEpochHash: latestHash.slice(2),
      };
      return { isAllowed, reason: shownReason(reason), epochs };
    },
  };
}

function machine(info: BootInfo): AbiValue {
  return [
    padded('application id', info.appId, 20),
    padded('compose hash', info.composeHash, 32),
    padded('instance id', info.instanceId, 20),
    padded('device id', info.deviceId, 32),
    padded('aggregated measurement', info.mrAggregated, 32),
    padded('system measurement', info.mrSystem, 32),
    padded('OS image hash', info.osImageHash, 32),
    info.tcbStatus,
    info.advisoryIds,
  ];
}

/** Short values get zeros on the left, as in upstream's auth service. */
function padded(name: string, digits: string, bytes: number): Hex {
  if (digits.length > bytes * 2) throw new PolicyError('NOT_REGISTERED', `the ${name} is longer than ${bytes} bytes`);
  return `0x${digits.padStart(bytes * 2, '0')}`;
}

function optional(epoch: number | null = null): AbiValue {
  return [epoch !== null, BigInt(epoch ?? 0)];
}
