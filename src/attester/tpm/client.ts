import { setTimeout as delay } from 'node:timers/promises';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { NativeBinding, TpmDevice } from '../../native/binding.ts';
import { TpmReader } from '../../attestation/tpm/reader.ts';
import { deviceFailed } from '../device-failure.ts';
import { exists } from '../device-file.ts';
import { TPM_RC_AGAIN, TPM_ST } from './constants.ts';
import { encodeTpmCommand, type TpmCommand } from './marshal.ts';

/** Attempts before a TPM that keeps asking for a retry counts as busy. */
const TRIES = 5;

export interface TpmOptions {
  readonly native: Pick<NativeBinding, 'openTpm'>;
  /** Device files in order of preference: `/dev/tpmrm0`, `/dev/tpm0`. */
  readonly devices: readonly string[];
  /** Milliseconds: one command, or the wait for a device that is open elsewhere. */
  readonly commandDeadlineMs: number;
  /** Milliseconds before a command is sent again; doubled each time. */
  readonly retryWaitMs: number;
}

/** A command that was answered with a response code other than success, and so was not carried out. */
export class TpmRefusal extends EvidenceSourceError {
  readonly responseCode: number;

  constructor({ name, handles }: TpmCommand, rc: number, code: 'DEVICE_FAILED' | 'DEVICE_BUSY' = 'DEVICE_FAILED') {
    const about = handles.map((handle) => ` 0x${handle.toString(16)}`).join('');
    super(code, `the TPM refused ${name}${about}: response code 0x${rc.toString(16).padStart(8, '0')}`);
    this.responseCode = rc;
  }
}

/** Commands to a TPM whose device file is open. */
export interface TpmClient {
  /**
   * Sends `command` and passes the parameters of its response, without header and parameter size, to `read`. After
   * TPM_RC_RETRY and similar codes the command is sent again, a few times. Any other code but success becomes an error
   * that names it.
   * @throws EvidenceSourceError
   */
  run<T>(command: TpmCommand, read: (parameters: TpmReader) => T): Promise<T>;
  /** As `run`, for a command whose response begins with a handle, which the caller has to flush. */
  load(command: TpmCommand): Promise<number>;
  /** As `run`, but checks only the response code: for a vendor command, whose response has no published form. */
  send(command: TpmCommand): Promise<void>;
}

/**
 * Runs `work` with the first of the device files that exists, and closes it afterwards.
 * @throws EvidenceSourceError DEVICE_ABSENT without any of them
 */
export async function withTpm<T>(options: TpmOptions, work: (tpm: TpmClient) => Promise<T>): Promise<T> {
  const device = await options.native.openTpm({
    devicePath: await firstExisting(options.devices),
    deadlineMs: options.commandDeadlineMs,
  });
  try {
    return await work(clientOf(device, options));
  } finally {
    await device.close();
  }
}

async function firstExisting(devices: readonly string[]): Promise<string> {
  for (const path of devices) if (await exists(path)) return path;
  throw new EvidenceSourceError('DEVICE_ABSENT', `no TPM: none of ${devices.join(', ')} exists`);
}

function clientOf(device: TpmDevice, options: TpmOptions): TpmClient {
  async function accepted(command: TpmCommand): Promise<Buffer> {
    const response = await transceive(device, command, options);
    const rc = response.readUInt32BE(6);
    if (rc !== 0) throw new TpmRefusal(command, rc);
    return response;
  }
  async function succeed(command: TpmCommand): Promise<Buffer> {
    const response = await accepted(command);
    const tag = response.readUInt16BE(0);
    if (tag !== (command.authorized ? TPM_ST.sessions : TPM_ST.noSessions))
      throw malformed(command, `the tag is 0x${tag.toString(16)}`);
    return response.subarray(10);
  }
  return {
    run: async (command, read) => {
      const body = await succeed(command);
      return readWith(command, () => read(parametersOf(body, command)));
    },
    send: async (command) => void (await accepted(command)),
    load: async (command) => {
      const body = await succeed(command);
      return readWith(command, () => readerOf(body).u32());
    },
  };
}

async function transceive(
  device: TpmDevice,
  command: TpmCommand,
  { commandDeadlineMs, retryWaitMs }: TpmOptions,
): Promise<Buffer> {
  const bytes = encodeTpmCommand(command);
  for (let tries = 1, waitMs = retryWaitMs; ; tries++, waitMs *= 2) {
    const response = Buffer.from(await device.transceive({ command: bytes, deadlineMs: commandDeadlineMs }));
    const rc = response.readUInt32BE(6);
    if (!TPM_RC_AGAIN.has(rc)) return response;
    if (tries === TRIES) throw new TpmRefusal(command, rc, 'DEVICE_BUSY');
    await delay(waitMs);
  }
}

function readerOf(bytes: Uint8Array): TpmReader {
  return new TpmReader(bytes, 'TPM_ATTEST_MALFORMED', 'TPM response');
}

/**
 * The response after its parameter size, including the response's own authorisation area. A response without sessions
 * has neither.
 */
function parametersOf(body: Buffer, { authorized }: TpmCommand): TpmReader {
  const reader = readerOf(body);
  if (authorized) reader.u32();
  return reader;
}

function readWith<T>(command: TpmCommand, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof VerificationError) throw malformed(command, error.message, error);
    throw error;
  }
}

function malformed({ name }: TpmCommand, detail: string, cause?: unknown): EvidenceSourceError {
  return deviceFailed(`the TPM gave a malformed response to ${name}: ${detail}`, { cause });
}
