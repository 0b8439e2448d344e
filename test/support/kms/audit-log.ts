import { mkdtempSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { AuditKeys } from '../../../src/kms/audit/log-checkpoint.ts';
import type { Release } from '../../../src/kms/release/release-log.ts';
import { AuditLog } from '../../../src/kms/audit/audit-log.ts';
import { SegmentFiles } from '../../../src/kms/audit/segment-files.ts';
import { callerBootInfo } from '../../../src/kms/admission/caller-boot-info.ts';
import { nitro, verified } from './callers.ts';

export const rootKey = new K256Key(new Uint8Array(32).fill(5));
export const root = Buffer.from(rootKey.publicKey).toString('hex');
export const auditKeys = new AuditKeys(rootKey);

const caller = await verified(nitro());
const bootInfo = callerBootInfo(caller, '', 'runtime');

/** The release of a key; `peer` tells releases apart. */
export const releaseTo = (peer: string, more: Partial<Release> = {}): Release => ({
  method: 'GetAppKey',
  peer,
  verified: caller,
  admission: {
    gatewayAppId: '',
    keyEpochs: { rootEpoch: 0, appEpoch: 0 },
    imageChecked: true,
    unchecked: [],
    bootInfo,
  },
  ...more,
});

/** The release of a key of the application `appId`, lower-case hex. */
export const releaseOf = (appId: string, peer: string): Release => {
  const release = releaseTo(peer);
  return { ...release, admission: { ...release.admission, bootInfo: { ...bootInfo, appId } } };
};

/** A disk that can be full. */
export class Disk {
  isFull = false;
  readonly #directory: string;

  readonly openFile: typeof open = async (...args) => {
    const file = await open(...args);
    const write = file.write.bind(file) as (...values: unknown[]) => Promise<unknown>;
    const full = async (bytes: Uint8Array, offset: number, length: number, position: number): Promise<unknown> => {
      if (!this.isFull || args[0] !== join(this.#directory, 'next')) return write(bytes, offset, length, position);
      throw Object.assign(new Error('ENOSPC: no space left on device, write'), { code: 'ENOSPC' });
    };
    return Object.assign(file, { write: full });
  };

  constructor(directory: string) {
    this.#directory = directory;
  }
}

export function newDirectory(cleanUp: (remove: () => void) => void): string {
  const directory = mkdtempSync(join(tmpdir(), 'audit-'));
  cleanUp(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

export interface OpenLog {
  readonly audit: AuditLog;
  /** What it said, as `level: text`. */
  readonly said: readonly string[];
}

/** Opens the log in `directory`, whose files have room for about 70 records. */
export async function openLog(directory: string, disk = new Disk(directory), segmentBytes = 65_536): Promise<OpenLog> {
  const said: string[] = [];
  const say =
    (level: string) =>
    (_fields: object, text: string): void =>
      void said.push(`${level}: ${text}`);
  const audit = new AuditLog({
    store: new SegmentFiles({
      directory,
      segmentBytes,
      lockFile: async () => ({ release: () => undefined }),
      openFile: disk.openFile,
    }),
    keys: auditKeys,
    root,
    random: (length) => new Uint8Array(length).fill(9),
    log: { info: say('info'), warn: say('warn'), error: say('error') },
  });
  await audit.start();
  return { audit, said };
}
