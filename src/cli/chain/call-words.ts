// Says what call data would do, as a phrase that follows "would". Asks no chain.
import { printableJson } from '../../lib/encoding/printable.ts';
import { type AbiValue, type Hex, keccak, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import {
  ACTIVATE_ROOT,
  ADVANCE_APP,
  ANY_DEVICE,
  argumentsOf,
  type EntryChange,
  entryChangeIn,
  isNameMarker,
  REGISTER_ROOT,
  UPGRADE,
  WITHDRAW_ROOT,
} from './known-calls.ts';

export type ContractKind = 'root' | 'app' | 'timelock';

/** `control` changes who or what decides on the policy. Only what is `routine` or `control` was understood. */
export type Concern = 'routine' | 'control' | 'unknown';

export interface CallWords {
  readonly says: string;
  readonly concern: Concern;
}

type Phrases = Readonly<Record<string, (...args: AbiValue[]) => string>>;

const MAX_TEXT = 300;
const ROLES = new Map<AbiValue, string>([
  [ZERO_HASH, 'administrator'],
  [keccak('TIMELOCK_ADMIN_ROLE'), 'administrator'],
  [keccak('PROPOSER_ROLE'), 'proposer'],
  [keccak('EXECUTOR_ROLE'), 'executor'],
  [keccak('CANCELLER_ROLE'), 'canceller'],
]);

const cut = (text: string): string => (text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT).toWellFormed()}…` : text);
/** A value that the template of a phrase may show as it is: a number, an address or bytes. */
const shown = (value: AbiValue | undefined): string => cut(String(value));
/** Anybody's text. */
const quotedText = (value: AbiValue): string => cut(printableJson(value));
const role = (id: AbiValue): string => ROLES.get(id) ?? shown(id);
const requirement = (isOn: AbiValue, what: string): string => `${isOn === true ? 'require' : 'stop requiring'} ${what}`;

const PLATFORMS: Phrases = {
  'setAllowAnyTeeVariant(bool)': (any) => (any === true ? 'allow every platform' : 'allow only the listed platforms'),
  'setAllowedTeeVariants(string[])': (names) => `list the platforms ${quotedText(names)}`,
};

const ROUTINE: Readonly<Record<ContractKind, Phrases>> = {
  root: {
    ...PLATFORMS,
    [REGISTER_ROOT]: (ca, k256, url) =>
      `register the next root, with k256 key ${shown(k256)}, CA key ${shown(ca)} and evidence at ${quotedText(url)}`,
    [ACTIVATE_ROOT]: (epoch, hash) => `activate root epoch ${shown(epoch)} (hash ${shown(hash)}) for good`,
    [WITHDRAW_ROOT]: (epoch, hash) => `withdraw root epoch ${shown(epoch)} (hash ${shown(hash)})`,
    'setRootEpochEvidenceUrl(uint256,string)': (epoch, url) =>
      `name ${quotedText(url)} as the evidence of root epoch ${shown(epoch)}`,
    'setKmsInfo((bytes,bytes,bytes,bytes))': (info) => {
      const [k256, ca] = info as readonly AbiValue[];
      return `publish the root with k256 key ${shown(k256)} and CA key ${shown(ca)}`;
    },
    'setKmsQuote(bytes)': () => 'replace the published quote',
    'setKmsEventlog(bytes)': () => 'replace the published event log',
    'setGatewayAppId(string)': (id) => `name ${quotedText(id)} as the gateway`,
    'setSevSnpTcbRequirements(string)': (json) => `set the minimum firmware of SEV-SNP to ${quotedText(json)}`,
    'setRequireKmsLaunchTicket(bool)': (isOn) => requirement(isOn, 'a launch ticket of a KMS that joins'),
    'addKmsLaunchTicket(bytes32,string)': (hash) => `allow the KMS launch ticket ${shown(hash)}`,
    'removeKmsLaunchTicket(bytes32)': (hash) => `revoke the KMS launch ticket ${shown(hash)}`,
    'registerApp(address)': (app) => `register the application ${shown(app)}`,
    'deployAndRegisterApp(address,bool,bool,bool,bytes32,bytes32)': creation,
    'deployAndRegisterApp(address,bool,bool,bytes32,bytes32)': (owner, isFrozen, ...rest) =>
      creation(owner, isFrozen, false, ...rest),
  },
  app: {
    ...PLATFORMS,
    [ANY_DEVICE]: (any) => (any === true ? 'allow any device' : 'allow only the listed devices'),
    [ADVANCE_APP]: (from) => `activate app epoch ${(from as bigint) + 1n} for good`,
    'setRequireTcbUpToDate(bool)': (isOn) => requirement(isOn, 'the TCB status UpToDate'),
    'setRequireLaunchTicket(bool)': (isOn) => requirement(isOn, 'a launch ticket'),
    'addLaunchTicket(bytes32,string)': (hash) => `allow the launch ticket ${shown(hash)}`,
    'removeLaunchTicket(bytes32)': (hash) => `revoke the launch ticket ${shown(hash)}`,
  },
  timelock: {},
};

const OWNERSHIP: Phrases = {
  'transferOwnership(address)': (to) => `CHANGE THE OWNER to ${shown(to)}`,
  'acceptOwnership()': () => 'CHANGE THE OWNER by accepting the ownership',
  'renounceOwnership()': () => 'GIVE UP THE OWNERSHIP, so that nothing can be changed or revoked again',
  [UPGRADE]: (code) => `UPGRADE the contract to the code at ${shown(code)}, which can change every rule`,
};

const CONTROL: Readonly<Record<ContractKind, Phrases>> = {
  root: {
    ...OWNERSHIP,
    'setAppImplementation(address)': (code) => `SET THE CODE of new applications to that at ${shown(code)}`,
  },
  app: { ...OWNERSHIP, 'disableUpgrades()': () => 'DISABLE UPGRADES for good' },
  timelock: {
    'updateDelay(uint256)': (seconds) => `CHANGE THE DELAY to ${shown(seconds)} s`,
    'grantRole(bytes32,address)': (id, account) => `GRANT THE ROLE ${role(id)} to ${shown(account)}`,
    'revokeRole(bytes32,address)': (id, account) => `TAKE THE ROLE ${role(id)} from ${shown(account)}`,
    'renounceRole(bytes32,address)': (id, account) => `GIVE UP THE ROLE ${role(id)} of ${shown(account)}`,
  },
};

export function callInWords(kind: ContractKind, data: Hex): CallWords {
  const change = entryChangeIn(data);
  if (change?.list.kind === kind) return { says: entryInWords(change), concern: 'routine' };
  for (const [concern, phrases] of [
    ['routine', ROUTINE[kind]],
    ['control', CONTROL[kind]],
  ] as const)
    for (const [signature, phrase] of Object.entries(phrases)) {
      const args = argumentsOf(signature, data);
      if (args === null) continue;
      const says = phrase(...args);
      // The new code decides what that call means.
      return signature === UPGRADE && args[1] !== '0x'
        ? { says: `${says}, and ${unknownCall(args[1] as Hex)} in it`, concern: 'unknown' }
        : { says, concern };
    }
  return { says: unknownCall(data), concern: 'unknown' };
}

export function unknownCall(data: Hex): string {
  if (data === '0x') return 'make an UNKNOWN CALL without data';
  return `make an UNKNOWN CALL (selector ${data.slice(0, 10)}, ${data.length / 2 - 1} bytes)`;
}

function entryInWords({ list: { kind, name }, value, adds, epochs }: EntryChange): string {
  const entry = `${adds ? 'allow' : 'revoke'} ${name} ${value}`;
  if (epochs === null) return entry;
  const { first, last } = epochs;
  return `${entry} in ${kind} ${first === last ? `epoch ${first}` : `epochs ${first} to ${last}`}`;
}

function creation(...[owner, isFrozen, needsTcb, anyDevice, device, compose]: AbiValue[]): string {
  const hasVersion = compose !== ZERO_HASH && !isNameMarker(compose as Hex);
  const properties = [
    hasVersion ? `compose hash ${shown(compose)}` : 'no version yet',
    ...(anyDevice === true ? ['any device'] : []),
    ...(device === ZERO_HASH ? [] : [`device ${shown(device)}`]),
    ...(needsTcb === true ? ['the TCB status UpToDate required'] : []),
    ...(isFrozen === true ? ['upgrades disabled for good'] : []),
  ];
  return `create an application that ${shown(owner)} owns, with ${properties.join(', ')}`;
}
