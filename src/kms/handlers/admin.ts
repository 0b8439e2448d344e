import type { HandlerContext, ServiceImpl } from '@connectrpc/connect';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { callOf } from '../../http/call.ts';
import { peerText } from '../../http/caller/caller.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { diagnosticsIn } from '../../lib/errors/diagnostic.ts';
import { healthRoute } from '../../http/rest/health-route.ts';
import { type ClearableImages, clearImageCache } from '../admission/clear-image-cache.ts';
import { acknowledge, type AdministeredAudit } from '../audit/acknowledge.ts';
import type { AuditForecast } from '../audit/growth.ts';
import { listLogs, readPage } from '../audit/log-pages.ts';
import type { MadeBackup } from '../backup/create-backup.ts';
import type { Handover } from '../release/handover.ts';
import type { ListedRefusal, RefusalList } from '../status/refusal-list.ts';
import type { ReadinessReport } from '../health/readiness.ts';
import { serve, type Served, together, urls } from '../../http/served.ts';
import { asNote, type EpochFinding, withFindings } from '../epochs/epoch-report.ts';
import type { RootRotation } from '../rotation/root-rotation.ts';
import { type HandoverDependencies, handoverMethods } from './handover.ts';
import { explainJoin, explainStore } from './onboard-errors.ts';
import type { FleetView } from '../status/fleet-view.ts';

/** What has changed in the files that can be read again. */
export interface ReloadReport {
  readonly changes: readonly string[];
  readonly needRestart: readonly string[];
  readonly problems: readonly string[];
}

export interface KmsStatus extends ReadinessReport, Partial<Awaited<ReturnType<FleetView['status']>>> {
  readonly sharedSettings: { name: string; value: string }[];
  readonly needRestart: string[];
  readonly life: string;
  readonly version: string;
  readonly auditForecast: AuditForecast | undefined;
  /** secp256k1 root public key; null while there are no root keys. */
  readonly rootPublicKey: Uint8Array | null;
}

/** What administrators use of a KMS in normal mode. */
export interface ServingKms {
  readonly rotation: RootRotation;
  readonly fleet: FleetView;
  /** Those of the root that is current now. */
  readonly decisions: () => HandoverDependencies;
  readonly audit: () => AdministeredAudit;
  readonly createBackup: (peer: string) => Promise<MadeBackup>;
}

export interface AdminDependencies {
  readonly status: () => Promise<KmsStatus>;
  readonly reload: () => ReloadReport;
  /** Takes the KMS out of service, or puts it back. */
  readonly setInService: (inService: boolean) => void;
  readonly handover: Handover;
  /** @throws ServiceError before there are keys */
  readonly serving: () => ServingKms;
  readonly refusals: RefusalList;
  /** null when no OS images are verified. */
  readonly images: ClearableImages | null;
}

export function adminService(dependencies: AdminDependencies): Served {
  return together(serve(Admin, admin(dependencies)), urls(healthRoute()));
}

const peerOf = (context: HandlerContext): string => peerText(callOf(context).caller.peer);

function admin({
  status,
  reload,
  setInService,
  handover,
  refusals,
  images,
  serving,
}: AdminDependencies): ServiceImpl<typeof Admin> {
  return {
    clearImageCache: async (request) => {
      await clearImageCache(request, images);
      return {};
    },

    getStatus: async () => {
      const { checks, rootPublicKey, ...rest } = await status();
      return {
        ...rest,
        checks: checks.map((check) => ({ ...check, diagnostics: diagnosticMessages(check.detail) })),
        k256Pubkey: rootPublicKey ?? new Uint8Array(),
        handover: handover.mode,
        handoverSecondsLeft: Math.ceil(handover.secondsLeft),
      };
    },

    reload: async () => {
      const { changes, needRestart, problems } = reload();
      // Before there are keys, nothing has been served.
      const epochProblems = await Promise.resolve()
        .then(() => serving().rotation.fileRollbacks())
        .catch(() => []);
      return {
        changes: [...changes],
        needRestart: [...needRestart],
        problems: [...problems],
        epochProblems: [...epochProblems],
        diagnostics: diagnosticMessages(...problems, ...epochProblems),
      };
    },

    drain: ({ undo }) => {
      setInService(undo);
      return {};
    },

    createBackup: (_, context) => serving().createBackup(peerOf(context)),

    acknowledge: async ({ backup, alarm, archived: range, clock }, context) => {
      if ([backup, alarm, range, clock].filter(Boolean).length !== 1)
        throw invalidArgument('name exactly one of backup, alarm, archived and clock');
      const peer = peerOf(context);
      const archived = range && { ...range, first: Number(range.first), last: Number(range.last) };
      if (backup === '') await acknowledge(serving().audit(), peer, { alarm, archived, clock: Number(clock) });
      else await serving().fleet.confirmBackup(backup, peer);
      return {};
    },

    listRootEpochs: async () => {
      const { fleet } = serving();
      const [own] = await Promise.all([epochReport(serving(), true), fleet.look()]);
      const { doubts, ...report } = withFindings(own, fleet.peers.withOtherPolicy.map(otherPolicy));
      const certain = report.applicationProblems.filter((text) => !doubts.includes(text));
      return withDiagnostics({ ...report, problems: [...report.problems, ...certain] });
    },

    listApplications: async ({ appIds }) => {
      if (!appIds.every((id) => /^[0-9a-f]{40}$/.test(id))) throw invalidArgument('app_ids must have 20 bytes each');
      const { history, stays, candidates, silent, dropped, ...rest } = await serving().rotation.applications(appIds);
      return {
        ...rest,
        extent: history.extent,
        callers: [...history.callers],
        stays: [...stays].map(([appId, rootEpoch]) => ({ appId, rootEpoch })),
        candidates: [...candidates],
        silent: [...silent],
        dropped: [...dropped],
      };
    },

    checkAppEpoch: async ({ appId }) => {
      if (appId.length !== 20) throw invalidArgument('app_id must have 20 bytes');
      return withDiagnostics(await serving().rotation.checkAppEpoch(hex(appId), serving().audit().alarms));
    },

    createRootEpoch: async ({ replace, leaked }) => {
      const { rotation } = serving();
      await rotation.create(replace, leaked).catch(explainStore);
      return withDiagnostics(await epochReport(serving()));
    },

    fetchRootEpochs: async ({ sourceUrl, sourceToken: token, launchTicket }, { signal }) => {
      const { rotation } = serving();
      await rotation
        .fetch({ sourceUrl, token, launchTicket, signal })
        .catch((error: unknown) => explainJoin(error, 'Failed to fetch roots'));
      return withDiagnostics(await epochReport(serving()));
    },

    discardRootEpoch: async () => {
      const { rotation } = serving();
      await rotation.discard().catch(explainStore);
      return withDiagnostics(await epochReport(serving()));
    },

    rollBackEpoch: async ({ rootEpoch, appId, appEpoch, falseAlarm }, context) => {
      const { rotation } = serving();
      const [id, epoch] = rootEpoch === undefined ? [hex(appId), appEpoch] : [null, rootEpoch];
      const isClear = id === null ? appId.length === 0 && appEpoch === undefined : appId.length === 20;
      if (epoch === undefined || !isClear)
        throw invalidArgument('name either root_epoch, or an app_id of 20 bytes and app_epoch');
      const warnings = await rotation.rollBack(id, epoch, peerOf(context), falseAlarm);
      return withDiagnostics(withFindings(await epochReport(serving()), warnings.map(asNote)));
    },

    readAuditLog: async (request) => {
      const audit = serving().audit();
      if (request.file !== '') return readPage(audit, request);
      const alarms = (await audit.alarms.list()).map((alarm) => ({ ...alarm, records: BigInt(alarm.records) }));
      return { ...(await listLogs(audit, request.sign)), alarms };
    },

    ...handoverMethods('admin', () => serving().decisions()),

    listRefusals: () => ({ refusals: refusals.entries.map(refusalMessage) }),

    setHandoverWindow: ({ seconds }) => {
      handover.setWindow(seconds);
      return {};
    },
  };
}

async function epochReport({ rotation, fleet }: ServingKms, ofFleet = false): ReturnType<RootRotation['report']> {
  return withFindings(await rotation.report(ofFleet), fleet.backupNotes.map(asNote));
}

function diagnosticMessages(...texts: readonly string[]) {
  return diagnosticsIn(...texts).map(({ code, facts }) => ({
    code,
    facts: Object.entries(facts).map(([name, value]) => ({ name, value })),
  }));
}

function withDiagnostics<Report extends { problems: string[]; notes: string[]; applicationProblems?: string[] }>(
  report: Report,
) {
  const { problems, notes, applicationProblems = [] } = report;
  return { ...report, diagnostics: diagnosticMessages(...problems, ...notes, ...applicationProblems) };
}

function otherPolicy(peer: string): EpochFinding {
  const text = `${peer} has another policy, so a revocation may be void: give every replica the newest policy`;
  return { code: 'PEER', peer, text };
}

function refusalMessage({ as, info, reasons, changes, count, firstAt, lastAt }: ListedRefusal) {
  return {
    role: as,
    platform: info.teeVariant,
    appId: Buffer.from(info.appId, 'hex'),
    composeHash: Buffer.from(info.composeHash, 'hex'),
    osImageHash: Buffer.from(info.osImageHash, 'hex'),
    deviceId: Buffer.from(info.deviceId, 'hex'),
    mrAggregated: Buffer.from(info.mrAggregated, 'hex'),
    reasons: [...reasons],
    toRegister: [...changes],
    diagnostics: diagnosticMessages(...[...reasons, ...changes].map(({ text }) => text)),
    count,
    firstAt: BigInt(Math.floor(firstAt)),
    lastAt: BigInt(Math.floor(lastAt)),
  };
}
