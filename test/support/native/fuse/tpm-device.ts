import { setTimeout as delay } from 'node:timers/promises';
import { ErrnoQueue, NO_TPM_FAULTS, type TpmFaults } from './faults.ts';
import { ERRNO, refuse, type FileNode, type OpenFile } from './nodes.ts';
import type { Swtpm } from './swtpm.ts';

/** TPM_BUFSIZE of drivers/char/tpm/tpm.h. */
const MAX_COMMAND = 4096;
const HEADER_BYTES = 10;
/** TPM_RC_YIELDED, TPM_RC_TESTING, TPM_RC_RETRY. */
const ASK_AGAIN: readonly number[] = [0x908, 0x90a, 0x922];
const LONGEST_PAUSE_MS = 2000;

/** POLLIN or POLLOUT, each with its NORM form. */
const POLL_IN = 0x041;
const POLL_OUT = 0x104;

interface Pending {
  response: Buffer;
  /** True once part of the response was read: the rest no longer blocks new commands. */
  begun: boolean;
  running: Promise<void> | null;
  notify: () => void;
}

/**
 * Imitates `/dev/tpmrm0` (Linux drivers/char/tpm/tpm-dev-common.c). Each write is one command, whose response waits for
 * reads. With O_NONBLOCK the write does not wait for the TPM, and poll(2) tells when the response is ready. When a
 * descriptor is closed, objects it left loaded are flushed, like by the kernel's resource manager, and counted.
 */
export class TpmDevice {
  readonly device: FileNode = { kind: 'file', open: ({ nonBlocking }) => this.#open(nonBlocking) };
  readonly #tpm: Pick<Swtpm, 'transmit'>;
  readonly #writeErrnos = new ErrnoQueue();
  readonly #readErrnos = new ErrnoQueue();
  #faults = NO_TPM_FAULTS;
  #refusals: { readonly command: number; readonly rc: number }[] = [];
  /** Number of transient objects and sessions still loaded when their descriptor was closed. */
  leaked = 0;
  /** Command codes sent, in order. */
  readonly commands: number[] = [];

  constructor(tpm: Pick<Swtpm, 'transmit'>) {
    this.#tpm = tpm;
  }

  set(faults: TpmFaults): void {
    this.#faults = faults;
    this.#refusals = [...faults.refusals];
    this.#writeErrnos.fill(faults.writeErrnos);
    this.#readErrnos.fill(faults.readErrnos);
    this.leaked = 0;
    this.commands.length = 0;
  }

  #open(nonBlocking: boolean): OpenFile {
    const state: Pending = { response: Buffer.alloc(0), begun: false, running: null, notify: () => {} };
    return {
      write: async (command) => {
        if (state.running !== null || (state.response.length > 0 && !state.begun)) return refuse(ERRNO.EBUSY);
        if (command.length > MAX_COMMAND) return refuse(ERRNO.E2BIG);
        if (command.length < HEADER_BYTES || command.readUInt32BE(2) > command.length) return refuse(ERRNO.EINVAL);
        const errno = this.#writeErrnos.next();
        if (errno !== 0) return refuse(errno);
        const running = this.#run(state, Buffer.from(command));
        state.running = running;
        if (!nonBlocking) await running;
        return command.length;
      },
      read: (_, size) => {
        const errno = this.#readErrnos.next();
        if (errno !== 0) {
          state.response = Buffer.alloc(0);
          return refuse(errno);
        }
        state.begun = true;
        const part = state.response.subarray(0, Math.min(size, this.#faults.readGives ?? size));
        state.response = state.response.subarray(part.length);
        return part;
      },
      poll: (notify) => {
        state.notify = notify;
        return state.response.length > 0 ? POLL_IN : POLL_OUT;
      },
      flush: async () => {
        await state.running;
        await this.#flushAll();
      },
    };
  }

  /** Runs a command to its end, even if its sender no longer waits: drivers cannot cancel one. */
  async #run(state: Pending, command: Buffer): Promise<void> {
    if (this.#faults.delayMs > 0) await delay(this.#faults.delayMs);
    state.response = await this.#answer(command);
    state.begun = false;
    state.running = null;
    state.notify();
  }

  async #answer(command: Buffer): Promise<Buffer> {
    const code = command.readUInt32BE(6);
    this.commands.push(code);
    const at = this.#refusals.findIndex((refusal) => refusal.command === code);
    const [refusal] = at < 0 ? [] : this.#refusals.splice(at, 1);
    if (refusal !== undefined) return refused(refusal.rc);
    return this.#faults.answer === null ? this.#transmit(command) : Buffer.from(this.#faults.answer);
  }

  /**
   * Repeats the command when the TPM requests it, like the kernel (tpm_transmit in drivers/char/tpm/tpm-interface.c).
   */
  async #transmit(command: Buffer): Promise<Buffer> {
    for (let pauseMs = 20; ; pauseMs *= 2) {
      const answer = await this.#tpm.transmit(command);
      if (!ASK_AGAIN.includes(answer.readUInt32BE(6)) || pauseMs > LONGEST_PAUSE_MS) return answer;
      await delay(pauseMs);
    }
  }

  async #flushAll(): Promise<void> {
    // Loaded and saved sessions, transient objects.
    for (const first of [0x02000000, 0x03000000, 0x80000000]) {
      for (const handle of await this.#handles(first)) {
        this.leaked++;
        await this.#tpm.transmit(Buffer.from(`80010000000e00000165${handle.toString(16).padStart(8, '0')}`, 'hex'));
      }
    }
  }

  async #handles(first: number): Promise<number[]> {
    const command = Buffer.from('8001000000160000017a000000010000000000000080', 'hex');
    command.writeUInt32BE(first, 14);
    const answer = await this.#tpm.transmit(command);
    if (answer.readUInt32BE(6) !== 0) return [];
    // moreData u8, capability u32, count u32, handles.
    return Array.from({ length: answer.readUInt32BE(15) }, (_, i) => answer.readUInt32BE(19 + 4 * i));
  }
}

function refused(rc: number): Buffer {
  const answer = Buffer.from('80010000000a00000000', 'hex');
  answer.writeUInt32BE(rc, 6);
  return answer;
}
