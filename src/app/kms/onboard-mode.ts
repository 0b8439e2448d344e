import type { KmsConfig } from '../../kms/config/kms-config.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ONBOARD_MOUNTS, onboardBrowsers, onboardService } from '../../onboard/handlers/onboard.ts';
import { onboardStatusUrl } from '../../onboard/handlers/onboard-status-url.ts';
import { together, urls } from '../../http/served.ts';
import type { Listener } from '../../http/listen/listener.ts';
import { listenTcp } from '../../http/listen/tcp.ts';
import { REPLICA_HEADER } from '../../http/one-replica.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import { trustsSimulatedHardware } from '../../kms/config/trusted-hardware.ts';
import { Restore } from '../../kms/backup/restore.ts';
import type { SentRecord } from '../../kms/epochs/served-record.ts';
import { type KeyOrigin, Onboarding } from '../../onboard/onboarding.ts';
import { createProgress } from '../../onboard/progress.ts';
import { appVersionHeader } from '../../lib/files/build-version.ts';
import { locationOfKeys } from '../../kms/store/open-key-store.ts';
import { adoptServedRecord } from '../../kms/store/served-epochs-file.ts';
import { recordRestore } from './audit.ts';
import type { KmsServices } from './services.ts';
import { auditTo } from '../../http/call-log.ts';
import { openapiUrl } from '../../http/rest/openapi-url.ts';
import { pageUrls } from '../../http/rest/page-urls.ts';

/** Longest call in milliseconds: Bootstrap waits for hardware three times. */
const CALL_MS = 180_000;

const TRIED_TLS = 'a client tried TLS, but this KMS waits in Onboard mode: it speaks http:// until GET /finish';

export function createOnboarding(services: KmsServices): Onboarding {
  const { config, store, evidence, verifier, rules, keySource, random, clock, log } = services;
  const { enforceSelfAuthorization, attestRpcCert } = config;
  const directory = locationOfKeys(config);
  const onStored = (publicKey: Uint8Array, from: KeyOrigin, warnings: readonly string[] = []): void => {
    for (const warning of warnings) log.warn({}, warning);
    const root = hex(publicKey);
    if (from === 'new')
      log.warn(
        { root, directory },
        `made a new root, ${root}, in ${directory}: editing a measured configuration can lock the disk. If this one is measured, let a second KMS with this root in core.expected_root join. Otherwise add that setting here, before applications have keys`,
      );
    else if ('backupId' in from) log.warn({ root, directory, ...from }, `restored root ${root} from a backup`);
    else log.info({ root, directory, ...from }, `joined ${from.sourceUrl}: has keys of root ${root}, in ${directory}`);
  };
  const remember = async (served: SentRecord): Promise<void> => {
    await adoptServedRecord(config, served);
    if (served.isPartial)
      log.error({}, 'only a part of the served epochs came with the keys: an old policy may pass unnoticed');
  };
  return new Onboarding({
    store,
    evidence,
    verifier,
    ...rules,
    source: keySource,
    settings: services.settings,
    persist: config.persist,
    enforceSelfAuthorization,
    attestRpcCert,
    noNewRoot: noNewRoot(config),
    signOfRoot: () => services.policy.signOfRoot(),
    expectedRoots: config.expectedRoots,
    onStored,
    remember,
    recordRestore: (root, restore) => recordRestore(services, root, restore),
    random,
    clock,
  });
}

/** The reason not to create new root keys, or null. A new root could never match a configured `core.expected_root`. */
export function noNewRoot({ expectedRoots, certDir, keyringDir, join }: KmsConfig): string | null {
  if (expectedRoots === null) return null;
  if (join.length > 0) return 'this KMS makes no root keys: it gets them from a KMS of core.join';
  return `core.expected_root names ${expectedRoots.join(' or ')}, so this KMS makes no root keys: mount the volume that has them at ${keyringDir ?? certDir}, or restore them there, and start again; or join a KMS that has them`;
}

/** Serves Onboard over plain HTTP. `requestSwitch` is called when the operator has finished. */
export async function openOnboardLife(
  services: KmsServices,
  onboarding: Onboarding,
  requestSwitch: () => void,
): Promise<Listener> {
  const { config, evidence, verifier, policy, rules, log, build, readiness } = services;
  const { siteName, enforceSelfAuthorization, onboard, rpc } = config;
  const info = { evidence, verifier, authorizer: policy.forAnybody ?? policy.authorizer, siteName };
  const status = onboardStatusUrl({
    onboarding,
    getProgress: createProgress({ ...info, appraisal: rules.appraisal, enforceSelfAuthorization }),
    siteName,
    kmsPort: rpc.port === onboard.port ? null : rpc.port,
    simulated: trustsSimulatedHardware(config),
    backupThreshold: config.backup?.threshold ?? null,
    sharesArrived: () => restore.sharesArrived,
  });
  const restore = new Restore({
    ...config,
    ...info,
    authorizer: policy.authorizer,
    onboarding,
    settings: services.settings,
    domain: onboard.autoBootstrapDomain,
    log,
  });
  const page = pageUrls('onboard');
  // This listener stays open while the keys are loaded. A client that tries TLS then is only early.
  let isFinished = false;
  const finish = (): void => {
    isFinished = true;
    requestSwitch();
  };
  const handler = createRequestHandler({
    ...together(
      onboardService({ onboarding, restore, info, requestSwitch: finish, readiness: () => readiness.report() }),
      urls(openapiUrl('onboard'), status, ...page),
    ),
    listener: 'onboard',
    prpc: ONBOARD_MOUNTS,
    browsers: onboardBrowsers(
      onboard.allowedHosts,
      page.map(({ path }) => path),
    ),
    audit: auditTo(log),
    limits: { callMs: CALL_MS },
    headers: { 'X-App-Version': appVersionHeader(build), [REPLICA_HEADER]: services.replica },
    serving: async () => (await readiness.report()).ready,
  });
  return listenTcp(
    { host: onboard.address, port: onboard.port },
    { handler, trustedProxies: onboard.trustedProxies, log },
    () => (isFinished ? undefined : TRIED_TLS),
  );
}
