import { X509Certificate } from 'node:crypto';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { publicKeysInPem } from '../../attestation/forms/certificate.ts';
import type { ChainConfig } from '../../kms/config/chain-config.ts';
import { sourceOf } from '../../lib/config/config-files.ts';
import { valueAt } from '../../lib/config/merge.ts';
import { readKmsConfig, readKmsSettings } from '../../kms/config/kms-config.ts';
import { refuseRelatedCas } from '../related-cas.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { keyHistory } from '../../kms/audit/log-history.ts';
import { type KeyHistory, NO_HISTORY } from '../../kms/rotation/key-history.ts';
import { logDirectories } from '../../kms/audit/epoch-logs.ts';
import { summarize } from '../../kms/audit/summary.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { Hex } from '../../kms/policy/chain/abi.ts';
import { EARLIER, readEpochMarker } from '../../kms/store/earlier-roots.ts';
import { readInputText } from '../command-io.ts';
import { readNamed } from '../run-command.ts';
import { terminalIo } from '../terminal-io.ts';
import { configOfOptions } from './config-of-options.ts';
import type { ChainAction, ChainOptions } from './options.ts';
import type { GivenRoots } from './roots.ts';
import { attestationIn } from '../shared/evidence/listed-maker.ts';
import { TRUST_OPTIONS } from '../shared/evidence/root-options.ts';
import { borrowKmsConfig, shellSystem } from '../shared/development/system-file.ts';

const FLEET_FILE = 'fleet.toml';
const NO_CHAIN = 'give --config, or --contract, --chain-id and --rpc-url';

export interface Inputs {
  readonly config: ChainConfig;
  /** The public key of the newest root CA in the key directory, where that can be read. */
  readonly localCa: Hex | null;
  /** The OS images of the applications that this KMS has served; null where its audit log cannot be read. */
  readonly servedImages: () => Promise<readonly Hex[] | null>;
  readonly history: () => Promise<KeyHistory>;
  readonly roots: GivenRoots | null;
  /** null unless a fleet.toml names the chain. */
  readonly fleetFile: string | null;
}

/** @throws CommandError USAGE */
export async function readInputs(
  action: ChainAction,
  options: ChainOptions,
  environment: NodeJS.ProcessEnv,
): Promise<Inputs> {
  const mistake = usageMistake(action, options);
  if (mistake !== null) throw new CommandError('USAGE', mistake);
  try {
    const file = options.config ?? defaultConfig(options);
    const roots = options.roots === undefined ? null : { ...(await readRoots(options.roots)), config: file };
    const withoutKms = {
      localCa: null,
      servedImages: async () => null,
      history: async () => NO_HISTORY,
      roots,
      fleetFile: null,
    };
    if (file === null) return { ...withoutKms, config: fromOptions(options, environment) };
    const document = readKmsConfig(file);
    const isFleet = valueAt(document.value, 'settings') !== undefined;
    const fleet = isFleet ? (await import('../shared/fleet-file/fleet-file.ts')).readFleetFile(file) : null;
    const source = sourceOf(document);
    const { authApi, certDir, keyringDir, audit } =
      fleet?.config ?? refuseRelatedCas(readKmsSettings(document.value, source, environment), source);
    if (authApi.type !== 'chain') throw new Error(`${file}: core.auth_api.type is "${authApi.type}", not "chain"`);
    if (fleet !== null) {
      const copies = globSync('audit/*', { cwd: fleet.directory }).map((copy) => join(fleet.directory, copy));
      const servedImages = async () => (copies.length === 0 ? null : imagesIn(...copies));
      return { ...withoutKms, config: authApi, servedImages, fleetFile: file };
    }
    const logs = audit.directory || join(keyringDir ?? certDir, 'audit');
    const [servedImages, history] = [() => imagesIn(logs), () => keyHistory(logs, { readOnly: true })];
    return { ...withoutKms, config: authApi, localCa: await localCa(certDir, keyringDir), servedImages, history };
  } catch (error) {
    throw new CommandError('USAGE', messageChain(error));
  }
}

/** Only where no option says anything about a chain. */
function defaultConfig({ rpcUrl, contract, chainId, blockTag, explain }: ChainOptions): string | null {
  if ((rpcUrl ?? contract ?? chainId ?? blockTag) !== undefined) return null;
  if (explain !== undefined && existsSync(FLEET_FILE)) return FLEET_FILE;
  const system = shellSystem();
  if (system === null) return null;
  if (system.chainUrl !== undefined) return borrowKmsConfig();
  throw new Error(`${NO_CHAIN}. This dstack dev runs without --chain, and \`dstack policy list\` shows its policy`);
}

function usageMistake(action: ChainAction, options: ChainOptions): string | null {
  const has = (...names: (keyof ChainOptions)[]): boolean => names.some((name) => options[name] !== undefined);
  const isOfApp = has('composeHash', 'device', 'anyDevice');
  const namesChange =
    isOfApp || has('osImage', 'mrAggregated', 'kmsDevice', 'roots', 'activate', 'newApp', 'appImplementation');
  if (has('explain') && (namesChange || has('safe', 'owner', 'rootEpoch', 'appEpoch', 'evidenceUrl')))
    return '--explain goes only with the options that name the chain, and with --app-id';
  if (has('newApp') && has('appId')) return '--new-app does not go with --app-id, since the chain chooses the id';
  if (has('newApp') && has('device') === has('anyDevice')) return '--new-app needs either --device or --any-device';
  // Another spelling of a name is another application.
  if (options.newApp !== undefined && !/^[a-z\d][a-z\d._-]{0,63}$/.test(options.newApp))
    return '--new-app takes a name of up to 64 lower-case letters, digits, dots, underscores and hyphens';
  if (action === 'revoke' && has('rootEpoch') && has('appId'))
    return '--root-epoch does not go with --app-id: the entries of an application are revoked in every epoch';
  const withdraws = action === 'revoke' && has('rootEpoch');
  if (action !== 'check' && !withdraws && !namesChange && !has('appId'))
    return `name what to ${action}, such as --os-image, or --app-id with --compose-hash`;
  if (action === 'revoke' && isOfApp !== has('appId'))
    return '--app-id goes together with --compose-hash, --device or --any-device';
  if (has(...TRUST_OPTIONS, 'insecureUnverified') && !has('roots'))
    return 'the options that verify a root need its file in --roots';
  if (has('appEpoch') && !has('appId')) return '--app-epoch needs --app-id';
  if (has('activate') && !has('rootEpoch', 'appEpoch')) return '--activate needs --root-epoch or --app-epoch';
  return options.evidenceUrl === undefined || URL.canParse(options.evidenceUrl) ? null : '--evidence-url is not a URL';
}

function fromOptions(options: ChainOptions, environment: NodeJS.ProcessEnv): ChainConfig {
  const config = configOfOptions(options, environment);
  if (config === null) throw new Error(NO_CHAIN);
  return config;
}

async function readRoots(path: string): Promise<Omit<GivenRoots, 'config'>> {
  const text = await readInputText(path, terminalIo());
  const json = readNamed(path, () => readJson(text));
  const fields = isJsonObject(json) ? json : {};
  const key = (name: string, bytes: number): Hex => {
    const value = fields[name];
    if (typeof value !== 'string') throw new Error(`${path} has no ${name}`);
    return `0x${hex(readNamed(`${path}: ${name}`, () => readHex(value, bytes)))}`;
  };
  const k256 = key('k256_pubkey', 33);
  const attestation = attestationIn(json);
  const certificate = fields['ca_cert'];
  if (typeof certificate !== 'string') return { k256, ca: key('ca_pubkey', 91), attestation };
  // Read as `dstack verify` reads it, so that the key which is registered is one that it has checked.
  const [ca, ...others] = publicKeysInPem(certificate).map((spki): Hex => `0x${hex(spki)}`);
  if (ca === undefined || others.length > 0 || ('ca_pubkey' in fields && key('ca_pubkey', 91) !== ca))
    throw new Error(`${path} names more than one root CA`);
  return { k256, ca, attestation };
}

async function imagesIn(...auditDirectories: readonly string[]): Promise<readonly Hex[] | null> {
  try {
    const images = new Set<string>();
    for (const log of (await Promise.all(auditDirectories.map((one) => logDirectories(one)))).flat())
      for (const { osImageHash } of (await summarize(log, { readOnly: true })).facts.of('image'))
        images.add(osImageHash);
    return [...images].filter((image) => /^[0-9a-f]{64}$/.test(image)).map((image): Hex => `0x${image}`);
  } catch {
    return null;
  }
}

async function localCa(certDir: string, keyringDir: string | null): Promise<Hex | null> {
  try {
    const directory =
      keyringDir === null ? certDir : join(keyringDir, EARLIER, String(await readEpochMarker(keyringDir)));
    return `0x${hex(new X509Certificate(readFileSync(join(directory, 'root-ca.crt'), 'utf8')).publicKey.export({ type: 'spki', format: 'der' }))}`;
  } catch {
    return null;
  }
}
