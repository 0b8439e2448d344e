import { existsSync } from 'node:fs';
import { STRICT_POLICY } from '../../attestation/appraisal/policy.ts';
import { appEpochIn } from '../../attestation/evidence/app-epoch.ts';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import type { GpuSource } from '../../attestation/evidence/gpu-source.ts';
import { readConfiguredText } from '../../lib/config/load-file.ts';
import { REPORT_DATA_LENGTH } from '../../lib/crypto/report-data.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { type AppKeys, keyProviderId, parseAppKeys } from '../../client/app-keys.ts';
import type { CertSigner } from '../../client/cert-signer.ts';
import { createIfDeclared, type IfDeclared } from '../declared-keys.ts';
import { createKeysOfEpochs, type EpochKeys, type KeysOfEpochs, proverOf } from '../epoch-keys.ts';
import { createLocalCertSigner } from '../local-cert-signer.ts';
import { createOwnAppId } from '../own-app-id.ts';
import { type Provisioned, provisionFromKms, prpcUrl } from '../../client/provision.ts';
import { proveWith } from '../../client/prove.ts';
import type { SysConfig } from '../../client/sys-config.ts';
import { signerOfKeys } from '../../client/kms-anchors.ts';
import { createKmsCertSigner, forCaller } from '../../client/kms-cert-signer.ts';
import { createKmsClient, type KmsClient, type KmsClientOptions } from '../../client/kms-client.ts';
import { kmsLookup } from '../../client/lookup-order.ts';
import { KmsReplicas } from '../../client/kms-replicas.ts';
import type { OpenTransport } from '../../http/client/transport.ts';
import {
  checkMeasured,
  checkProvider,
  isOfAnotherVersion,
  keySource,
  type KeySourceInputs,
  pinOf,
} from './key-source.ts';
import { readKeysFile, writeKeysFile } from './keys-file.ts';
import { checkLaunchBinding } from './launch-binding.ts';
import { type ProofKeyInputs, proofKeyOfThisBoot } from './proof-key-file.ts';
import { checkRequirements } from './requirements.ts';
import { type Log, SILENT } from '../../lib/log/log.ts';

const MAX_FIXTURE_BYTES = 1024 * 1024;

const UNPINNED =
  'no KMS is pinned: the host chooses which one the keys come from, and with one of its own it knows them all';
const HOW_TO_PIN =
  'Put the public key of the KMS root CA (ca_pubkey of the answer to Bootstrap) into key_provider_id of the compose file, or of default.core.provisioning where there is none; have it from the operator of the KMS, never from this machine or its host. ' +
  'default.core.provisioning.insecure_allow_unpinned_kms = true takes keys from any KMS';

export interface KeyInputs extends ProofKeyInputs {
  readonly sys: SysConfig;
  readonly evidence: EvidenceSource;
  readonly gpus: GpuSource;
  readonly verifier: AttestationVerifier;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly random: (length: number) => Uint8Array;
  /** Opens connections to the KMS; undefined for TCP. */
  readonly openTransport: OpenTransport | undefined;
}

/**
 * The keys of this instance if they come from a file; null if they may be asked of a KMS.
 * @throws ConfigError
 */
export function localKeys(
  inputs: KeySourceInputs & { readonly log: Log; readonly evidence?: EvidenceSource; readonly isReadOnly?: boolean },
): AppKeys | null {
  const { config, log } = inputs;
  const { keysFile, platform, provisioning } = config.core;
  // Recorded keys are public, and their provider may differ from the one in the recorded compose file.
  if (platform === 'fixture') return parseAppKeys(readConfiguredText(keysFile, MAX_FIXTURE_BYTES));
  checkMeasured(inputs);
  const pin = pinOf(inputs);
  if (keySource(inputs) === 'file') {
    // The file's mode is the matter of the OS image then, and a read-only mount cannot mend it.
    const keys =
      platform === 'agent'
        ? readKeysFile(keysFile, SILENT, true)
        : readKeysFile(keysFile, log, inputs.isReadOnly ?? false);
    if (!isOfAnotherVersion(keys, inputs)) {
      checkProvider(keys, inputs);
      log.info({ keysFile, keyProvider: keys.keyProvider.kind }, 'application keys read');
      return keys;
    }
    log.info({ keysFile }, 'the keys file was written for another compose hash, and is not used');
  }
  if (pin === null && !provisioning.insecureAllowUnpinnedKms)
    throw new ConfigError('CONFIG_INVALID', `${UNPINNED}. ${HOW_TO_PIN}`);
  checkRequirements(inputs, inputs.evidence?.variant ?? null);
  return null;
}

/**
 * The keys of this instance, from the provider named in the compose file.
 * @throws ConfigError, KmsClientError, EvidenceSourceError
 */
export async function obtainKeys(inputs: KeyInputs): Promise<Provisioned> {
  const { config, log } = inputs;
  const { keysFile, provisioning } = config.core;
  const keys = localKeys(inputs);
  if (keys !== null) return { keys, osImageHash: null };
  const appEpoch = await appEpochOfThisBoot(inputs);
  const pin = pinOf(inputs);
  const proofKey = proofKeyOfThisBoot(inputs);
  const provisioned = await provisionFromKms({
    kmsUrls: kmsUrlsOf(inputs),
    connect: (url) => {
      const client = kmsClient(inputs, { url, rootPem: null, rootSpki: pin, prove: proveWith(() => proofKey) });
      if (kmsUrlsOf(inputs).length > 1) return client;
      const balancer = new KmsReplicas([{ url, client }]);
      return { ...client, getAppKey: (...request) => balancer.ask((kms) => kms.getAppKey(...request)) };
    },
    vmConfig: kmsVmConfig(inputs),
    appEpoch,
    onFailure: (url, error) => log.warn({ url, error: messageChain(error) }, 'a KMS gave no keys'),
    lookUp: kmsLookup(inputs.openTransport),
  });
  const { keyProvider } = provisioned.keys;
  log.info(
    { url: keyProvider.kind === 'kms' ? keyProvider.url : null, keyProviderId: hex(keyProviderId(keyProvider)) },
    'application keys received from a KMS',
  );
  if (provisioning.writeKeysFile)
    await writeKeysFile(keysFile, { ...provisioned.keys, composeHash: inputs.compose.hash });
  return provisioned;
}

/**
 * Checks the launch, and returns the app epoch that this boot is bound to: the measured one after a restart of the
 * agent, or else the host's pin. Returns undefined for the current one.
 */
async function appEpochOfThisBoot(inputs: KeyInputs): Promise<number | undefined> {
  const attestation = await inputs.evidence.attest(new Uint8Array(REPORT_DATA_LENGTH));
  const launch = checkLaunchBinding(attestation, inputs);
  return appEpochIn(attestation.stack.runtimeEvents) ?? launch?.appEpoch ?? undefined;
}

export function kmsUrlsOf({ config, sys }: Pick<KeyInputs, 'config' | 'sys'>): readonly string[] {
  const { kmsUrls } = config.core.provisioning;
  return kmsUrls.length > 0 ? kmsUrls : sys.kmsUrls;
}

/**
 * The signer of certificates for an instance with these keys (notes/guest-agent.md section 6.1): the KMS they came from,
 * or another one with the same root while that is away.
 */
export function certSignerFor(keys: AppKeys, inputs: KeyInputs): CertSigner {
  const { keyProvider } = keys;
  if (keyProvider.kind !== 'kms') {
    const ownAppId = createOwnAppId(inputs.evidence);
    const appId = (): Promise<Uint8Array | null> =>
      ownAppId().catch((error: unknown) => {
        inputs.log.warn({ error: messageChain(error) }, 'a certificate does not name the application: no evidence');
        return null;
      });
    return createLocalCertSigner({ caKey: keyProvider.key, caCert: keys.caCert, appId, clock: inputs.clock });
  }
  return createKmsCertSigner(replicasOf(keys, inputs, 'a KMS signed no certificate'), kmsVmConfig(inputs));
}

/** Keys of any epochs for an instance that booted with `keys`, from the same KMSs. */
export function keysOfEpochsFor(keys: AppKeys & EpochKeys, inputs: KeyInputs): KeysOfEpochs {
  if (keys.keyProvider.kind !== 'kms') return createKeysOfEpochs(keys, null);
  const replicas = replicasOf(keys, inputs, 'a KMS gave no keys of an epoch');
  return createKeysOfEpochs(keys, async (epochs) => {
    try {
      return await replicas.ask((kms) => kms.getAppKey(kmsVmConfig(inputs), epochs));
    } catch (error) {
      throw forCaller(error, `Failed to get the keys of root epoch ${epochs.rootEpoch}, app epoch ${epochs.appEpoch}`);
    }
  });
}

/** The check of key names for an instance that booted with `keys`. */
export function ifDeclaredFor(keys: AppKeys, inputs: KeyInputs): IfDeclared {
  if (keys.keyProvider.kind !== 'kms' || keys.declaredKeys === undefined) return async (_name, key) => key;
  const replicas = replicasOf(keys, inputs, 'a KMS did not tell the declared key names');
  const epochs = { rootEpoch: keys.rootEpoch ?? 0, appEpoch: keys.appEpoch ?? 0 };
  const { declaredKeys: atBoot, ...undeclared } = keys;
  const { keysFile, provisioning } = inputs.config.core;
  return createIfDeclared(atBoot, async () => {
    const { declaredKeys } = await replicas
      .ask((kms) => kms.getAppKey(kmsVmConfig(inputs), epochs))
      .catch((error: unknown) => {
        throw forCaller(error, 'This key name was not declared, and the KMS did not tell whether it is now');
      });
    // The next start may find no KMS. An operator who has deleted the file wants that start to get new keys.
    if (provisioning.writeKeysFile && existsSync(keysFile))
      await writeKeysFile(keysFile, {
        ...undeclared,
        composeHash: inputs.compose.hash,
        ...(declaredKeys && { declaredKeys }),
      }).catch((error: unknown) =>
        inputs.log.warn({ error: messageChain(error) }, 'the keys file lacks the latest declared names'),
      );
    return declaredKeys;
  });
}

/** The KMS that the keys came from, then the other configured ones. @param failure logged for each that fails */
export function replicasOf(keys: AppKeys & EpochKeys, inputs: KeyInputs, failure: string): KmsReplicas<KmsClient> {
  const { keyProvider, caCert } = keys;
  const ownAppId = createOwnAppId(inputs.evidence);
  const rootSigner = async (epoch?: number): Promise<Uint8Array | undefined> => {
    const isOwn = !keys.epochsUnknown && keys.k256Signature.length > 0 && epoch === (keys.rootEpoch ?? 0);
    if (epoch !== undefined && !isOwn) return undefined;
    const appId = await ownAppId();
    try {
      return appId === null ? undefined : signerOfKeys(keys, appId, keys.appEpoch ?? 0);
    } catch {
      // An older KMS's signature is not checked at boot, so it may be malformed.
      return undefined;
    }
  };
  const first = keyProvider.kind === 'kms' ? [keyProvider.url] : [];
  const others = kmsUrlsOf(inputs)
    .filter((url) => URL.canParse(url) && new URL(url).protocol === 'https:')
    .map(prpcUrl);
  const replicas = [...new Set([...first, ...others])].map((url) => ({
    url,
    client: kmsClient(inputs, {
      url,
      rootPem: caCert,
      rootSpki: keyProviderId(keyProvider),
      rootSigner,
      prove: proverOf(keys),
    }),
  }));
  const onFailure = (url: string, error: unknown): void =>
    inputs.log.warn({ url, error: messageChain(error) }, failure);
  return new KmsReplicas(replicas, onFailure, kmsLookup(inputs.openTransport));
}

/**
 * The VM configuration the KMS checks the measurements against. An enclave sends none: its evidence names its image
 * (notes/guest-agent.md section 16). Nor does a simulated SEV-SNP guest: only the copy in its evidence has `mr_config`.
 */
export function kmsVmConfig({ evidence, sys }: Pick<KeyInputs, 'evidence' | 'sys'>): string {
  if (evidence.development && evidence.variant === 'dstack-amd-sev-snp') return '';
  return evidence.variant === 'dstack-nitro-enclave' ? '' : sys.vmConfig;
}

function kmsClient(
  { config, sys, evidence, gpus, verifier, clock, random, openTransport }: KeyInputs,
  ofKms: Pick<KmsClientOptions, 'url' | 'rootPem' | 'rootSpki' | 'rootSigner' | 'prove'>,
): KmsClient {
  const { acceptedTcbStatuses, acceptedAdvisoryIds, provisioning } = config.core;
  return createKmsClient({
    ...ofKms,
    evidence,
    verifier,
    appraisal: { ...STRICT_POLICY, acceptedTcbStatuses, acceptedAdvisoryIds },
    insecureAllowUnattestedKms: provisioning.insecureAllowUnattestedKms,
    bindSession: provisioning.bindSession,
    launchTicket: sys.launchTicket,
    gpuBootRecord: async () => (await gpus.bootRecord())?.evidence ?? new Uint8Array(),
    openTransport,
    clock,
    random,
  });
}
