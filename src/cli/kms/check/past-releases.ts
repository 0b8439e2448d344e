// Reads from audit logs how each application was served, so that new settings do not lock one out unnoticed.
import { join } from 'node:path';
import { z } from 'zod';
import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { PLATFORM_NAMES, type TeeVariant } from '../../../attestation/tee-variant.ts';
import { logDirectories } from '../../../kms/audit/epoch-logs.ts';
import { readLines } from '../../../kms/audit/read-log.ts';
import { type LogRecord, parseRecord } from '../../../kms/audit/segment.ts';
import { segmentNames } from '../../../kms/audit/segment-files.ts';

const text = z.string().catch('');
const machineSchema = z
  .object({
    teeVariant: z.custom<TeeVariant>((value) => Object.hasOwn(PLATFORM_NAMES, String(value))),
    gcpProject: text,
    appId: text,
    composeHash: text,
    instanceId: text,
    deviceId: text,
    osImageHash: text,
    mrAggregated: text,
    mrSystem: text,
    keyProviderInfo: text,
    tcbStatus: text,
    advisoryIds: z.array(z.string()).catch([]),
  })
  .transform(({ gcpProject, ...rest }): BootInfo =>
    rest.teeVariant === 'dstack-gcp-tdx' ? { ...rest, gcpProject } : rest,
  );

/** When an application got keys of one pair of epochs, as the texts of the records, which sort by time. */
interface EpochUse {
  readonly root: number;
  readonly app: number;
  first: string;
  last: string;
}

export class ServedApp {
  readonly #lastByPlace = new Map<string, LogRecord>();
  readonly #epochs = new Map<string, EpochUse>();
  readonly #methods = new Set<unknown>();

  /** The last machine on each platform, and in each Google Cloud project. */
  get machines(): BootInfo[] {
    return [...this.#lastByPlace.values()].flatMap((record) => machineSchema.safeParse(record).data ?? []);
  }

  /** Names those of its releases that a booted machine gets only with a proof. */
  get needsProofFor(): string[] {
    const uses = [...this.#epochs.values()];
    const isEarlier = (one: EpochUse): boolean =>
      uses.some((other) => other.first < one.last && (other.root > one.root || other.app > one.app));
    return [
      ...(this.#methods.has('IssueSvid') ? ['SVIDs'] : []),
      ...(this.#methods.has('IssueJwtSvid') ? ['tokens'] : []),
      ...(uses.some(isEarlier) ? ['earlier keys'] : []),
      ...(this.#methods.has('GetKey') ? ['keys by direct calls'] : []),
    ];
  }

  add(record: LogRecord): void {
    const { release, teeVariant, gcpProject, rootEpoch = 0, appEpoch = 0, time } = record;
    this.#methods.add(release);
    const place = `${String(teeVariant)} ${String(gcpProject)}`;
    if (String(this.#lastByPlace.get(place)?.['time'] ?? '') <= String(time)) this.#lastByPlace.set(place, record);
    if (release !== 'GetKey' && release !== 'GetAppKey') return;
    const [root, app, at] = [Number(rootEpoch), Number(appEpoch), String(time)];
    const use = this.#epochs.get(`${root} ${app}`) ?? { root, app, first: at, last: at };
    if (at < use.first) use.first = at;
    if (at > use.last) use.last = at;
    this.#epochs.set(`${root} ${app}`, use);
  }
}

/**
 * The applications that got anything in these folders of audit logs, by their ids. It checks no signature.
 * @throws if a folder or a file cannot be read
 */
export async function servedApps(folders: readonly string[]): Promise<ReadonlyMap<string, ServedApp>> {
  const apps = new Map<string, ServedApp>();
  const add = (line: string): void => {
    const record = parseRecord(line);
    const { release, appId } = record ?? {};
    if (record === null || release === undefined || release === 'GetKmsKey') return;
    if (typeof appId !== 'string' || !/^[0-9a-f]{40}$/.test(appId)) return;
    const app = apps.get(appId) ?? new ServedApp();
    apps.set(appId, app);
    app.add(record);
  };
  for (const folder of folders)
    for (const directory of await logDirectories(folder))
      for (const name of await segmentNames(directory)) await readLines(join(directory, name), 0, add);
  return apps;
}
