import type { AttestInTurn } from '../../attestation/evidence/evidence-source.ts';
import { readAttribute } from '../../attester/device-file.ts';
import type { ExternalAccess } from '../../guest-agent/config/external-access-config.ts';
import { agentStatusUrl } from '../../guest-agent/handlers/agent-status-url.ts';
import type { AgentPlatform } from './platform.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { createAppKeyAttester } from '../../guest-agent/app-key-attestation.ts';
import type { AppKeys } from '../../client/app-keys.ts';
import { createGpuPage } from '../../guest-agent/gpu-page.ts';
import { createGpuSampler } from '../../guest-agent/gpu-sampler.ts';
import { createAttestationPage } from '../../guest-agent/attestation-page.ts';
import type { CertSigner } from '../../client/cert-signer.ts';
import { createDemoCertificate, type DemoCertificate } from '../../guest-agent/demo-cert.ts';
import type { Containers } from '../../guest-agent/containers.ts';
import { createKeyDeriver } from '../../guest-agent/derive-key.ts';
import { createFreshLimit, type FreshLimitOptions } from '../../guest-agent/fresh-limit.ts';
import { createDomainKeyDeriver } from '../../guest-agent/domain-key.ts';
import {
  createEpochDomainKeys,
  createEpochPathKeys,
  type EpochKeys,
  type KeysOfEpochs,
  proverOf,
} from '../../guest-agent/epoch-keys.ts';
import { createInfo, type InstanceInfo, publicInfo, publicInfoV1 } from '../../guest-agent/info.ts';
import { forVisitors } from '../../guest-agent/requester.ts';
import type { Machine } from '../../guest-agent/machine.ts';
import { createOwnAppId } from '../../guest-agent/own-app-id.ts';
import { limitedOnSevSnp } from '../../guest-agent/limited-evidence.ts';
import { deriveProofKey } from '../../lib/crypto/key-proof.ts';
import { createQuoter } from '../../guest-agent/quote.ts';
import { createScopeGrants, type ScopeGrants } from '../../guest-agent/scope-grants.ts';
import { createAppSigner } from '../../guest-agent/sign.ts';
import { createSitePage } from '../../guest-agent/site-page.ts';
import { SitePlaces } from '../../guest-agent/site-places.ts';
import { createTaggedQuoter } from '../../guest-agent/tagged-quote.ts';
import { createTlsKeys, type TlsKeys } from '../../guest-agent/tls-key.ts';
import { Recent } from '../../lib/async/recent.ts';
import type { GuestAgentDependencies } from '../../guest-agent/handlers/guest-agent.ts';
import type { GuestApiDependencies } from '../../guest-agent/handlers/guest-api.ts';
import type { GuestV1Dependencies } from '../../guest-agent/handlers/guest-v1.ts';
import type { TappdDependencies } from '../../guest-agent/handlers/tappd.ts';
import type { WorkerDependencies } from '../../guest-agent/handlers/worker.ts';
import type { WorkerV1Dependencies } from '../../guest-agent/handlers/worker-v1.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { gpuMetrics } from '../../guest-agent/gpu-metrics.ts';
import { systemMetrics } from '../../guest-agent/system-metrics.ts';
import { logsUrl } from '../../guest-agent/handlers/logs-url.ts';
import { metricsUrl } from '../../http/rest/metrics-url.ts';
import { metricsText } from '../../lib/metrics/metric.ts';

/** vsock(7): the host as its virtual machines see it, and the parent instance as its enclaves do. */
const HOST_CID = 2;
const PARENT_CID = 3;

/** The parts the agent's services need, once keys and evidence are available. */
export interface AgentServices {
  readonly guestAgent: GuestAgentDependencies;
  readonly guestV1: GuestV1Dependencies;
  readonly tappd: TappdDependencies;
  readonly worker: WorkerDependencies;
  readonly workerV1: WorkerV1Dependencies;
  readonly guestApi: GuestApiDependencies;
  /** A virtual machine monitor of dstack runs this machine, and asks the agent about it. */
  readonly hasVmm: boolean;
  /** URLs of the external listener that depend on the compose file. */
  readonly publicUrls: readonly PlainRoute[];
  /** Rights of callers of the external listener; null where everybody has all of them. */
  readonly scopeGrants: ScopeGrants | null;
  readonly demoCertificate: DemoCertificate;
  /** For keys that never leave this process. They get no proof, and SEV-SNP's limits do not apply. */
  readonly ownTlsKeys: TlsKeys;
}

export interface AgentServicesInputs extends Pick<
  GuestAgentDependencies,
  'giveKey' | 'log' | 'build' | 'metrics' | 'identity'
> {
  readonly platform: AgentPlatform;
  /** Uses the queue of the platform's evidence. */
  readonly attestInTurn: AttestInTurn;
  readonly keys: AppKeys & EpochKeys;
  readonly keysOfEpochs: KeysOfEpochs;
  readonly compose: AppCompose;
  readonly vmConfig: string;
  readonly signer: CertSigner;
  readonly machineName: MachineName;
  readonly machine: Machine;
  readonly containers: Containers;
  readonly shutDown: () => void;
  readonly random: (length: number) => Uint8Array;
  /** Milliseconds, monotonic. */
  readonly now: () => number;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly getHealth: WorkerV1Dependencies['getHealth'];
  readonly getConcerns: WorkerV1Dependencies['getConcerns'];
  readonly access: ExternalAccess | null;
  /** The external listener gives evidence of the GPUs. */
  readonly publicGpus: boolean;
  /** A simulation in which this agent stands in for upstream's, which attests any bytes. */
  readonly isUpstream: boolean;
  readonly onDemoCertificateError: (error: unknown) => void;
}

/** Vendor and product name from the firmware; "" where it has none. */
type MachineName = Pick<InstanceInfo, 'cloudVendor' | 'cloudProduct'>;

/**
 * Milliseconds for which unauthenticated clients see the same statistics and containers, so that they cost the machine
 * little.
 */
const PUBLIC_MS = 1_000;

/** GPUs have other work to do than to answer unauthenticated clients. */
const GPU_LIMIT: FreshLimitOptions = { perPeer: 2, perPeerMs: 30_000, total: 6, totalMs: 10_000, maxPeers: 4096 };

export function createAgentServices(inputs: AgentServicesInputs): AgentServices {
  const { platform, keys, compose, vmConfig, log, machineName, machine, containers, build, now, giveKey } = inputs;
  const { evidence, gpus } = platform;
  const { generation } = log;
  const deriver = createKeyDeriver(keys);
  const signer = createAppSigner(deriver);
  const ownQuoter = createQuoter({ evidence, vmConfig, simulatorForm: platform.simulatorForm });
  const certifying = { evidence, signer: inputs.signer, k256Key: keys.k256Key, random: inputs.random };
  const proofs = { prove: proverOf(keys), clock: inputs.clock };
  const makers = { evidence, quoter: ownQuoter, tlsKeys: createTlsKeys({ ...certifying, proofs }) };
  const isLimited = evidence.variant === 'dstack-amd-sev-snp' && keys.keyProvider.kind === 'kms' && !inputs.isUpstream;
  const { quoter, tlsKeys } = isLimited ? limitedOnSevSnp(makers, deriveProofKey(keys.k256Key)) : makers;
  const ownTlsKeys = createTlsKeys(certifying);
  const demoCertificate = createDemoCertificate({
    tlsKeys: ownTlsKeys,
    now,
    clock: inputs.clock,
    onError: inputs.onDemoCertificateError,
  });
  const instance = { ...machineName, evidence, compose, vmConfig, appCert: demoCertificate.current, now, generation };
  const [getInfo, getVisitorsInfo] = [createInfo(instance), createInfo(instance, forVisitors('public info'))];
  const { publicTcbinfo } = compose;
  const facts = { evidence, vmConfig, publicTcbinfo };
  const allowFresh = createFreshLimit(now);
  const getPage = createAttestationPage({ ...facts, allowFresh, now, generation });
  const getPublicInfo = async (): Promise<InstanceInfo> => publicInfoV1(await getVisitorsInfo(), publicTcbinfo);
  const getWorkerInfo = async (): Promise<InstanceInfo> => publicInfo(await getVisitorsInfo(), publicTcbinfo);
  const system = new Recent(machine.readSystem, { maxAgeMs: PUBLIC_MS, now });
  const readSystem = (): ReturnType<Machine['readSystem']> => system.get();
  const listed = new Recent(containers.list, { maxAgeMs: PUBLIC_MS, now });
  const domainKeys = createDomainKeyDeriver(keys);
  const epochKeys = createEpochDomainKeys(keys, inputs.keysOfEpochs);
  const sampleGpus = createGpuSampler(gpus, { now });
  const allowGpus = createFreshLimit(now, GPU_LIMIT);
  const getGpuPage = createGpuPage({
    ...facts,
    gpus: inputs.publicGpus ? gpus : null,
    allowFresh: (peer) => allowFresh(peer) && allowGpus(peer),
    now,
  });
  const statusUrl = agentStatusUrl({
    getInfo: getPublicInfo,
    getPage,
    getHealth: inputs.getHealth,
    getConcerns: inputs.getConcerns,
    listContainers: () => listed.get(),
    readSystem,
    compose,
  });
  const machineMetrics = async (): Promise<string> => {
    const [figures, sample] = await Promise.all([readSystem(), sampleGpus()]);
    return metricsText([...systemMetrics(figures), ...gpuMetrics(sample)]);
  };
  return {
    guestAgent: {
      evidence,
      keys: createEpochPathKeys(keys, inputs.keysOfEpochs),
      giveKey,
      sealing: inputs,
      tlsKeys,
      quoter,
      log,
      signer,
      getInfo,
      gpus,
      identity: inputs.identity,
      metrics: inputs.metrics,
      build,
    },
    guestV1: { domainKeys: epochKeys, giveKey, gpus, tlsKeys, quoter, getInfo, build },
    tappd: {
      keys: deriver,
      giveKey,
      tlsKeys,
      quoter: createTaggedQuoter(quoter, evidence),
      getInfo,
      build,
    },
    worker: {
      getInfo: getWorkerInfo,
      attestAppKey: createAppKeyAttester({ quoter: ownQuoter, signer, now, generation }),
      getPage,
      getGpuPage,
      getSitePage: createSitePage({ ...facts, attestInTurn: inputs.attestInTurn, places: new SitePlaces(), now }),
      build,
    },
    workerV1: { getInfo: getPublicInfo, getHealth: inputs.getHealth, getConcerns: inputs.getConcerns, build },
    guestApi: {
      getInfo: getWorkerInfo,
      readSystem: machine.readSystem,
      sampleGpus,
      readNetwork: machine.readNetwork,
      listContainers: containers.list,
      shutDown: inputs.shutDown,
      hostCid: evidence.variant === 'dstack-nitro-enclave' ? PARENT_CID : HOST_CID,
      build,
    },
    hasVmm: !evidence.development && evidence.variant !== 'dstack-nitro-enclave',
    publicUrls: [
      statusUrl,
      // The compose file is measured, so the host cannot open these (notes/guest-agent.md section 9).
      ...(compose.publicSysinfo ? [metricsUrl({ text: machineMetrics })] : []),
      ...(compose.publicLogs ? [logsUrl(containers.logs, inputs.clock)] : []),
    ],
    scopeGrants:
      inputs.access === null
        ? null
        : createScopeGrants({ ...inputs.access, domainKeys, appId: createOwnAppId(evidence), clock: inputs.clock }),
    demoCertificate,
    ownTlsKeys,
  };
}

/**
 * Reads the vendor and product name from the firmware (notes/guest-agent.md section 6.5). The system itself writes these
 * files, so a missing or unreadable one counts as empty.
 */
export async function readMachineName(): Promise<MachineName> {
  const read = async (name: string): Promise<string> => (await readAttribute(`/sys/class/dmi/id/${name}`)) ?? '';
  return { cloudVendor: await read('sys_vendor'), cloudProduct: await read('product_name') };
}
