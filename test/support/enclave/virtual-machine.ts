// Boots machines in QEMU and runs commands in them. Their vsock device is a daemon with unix sockets, so the vsock of this
// machine is never used.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { KERNEL, KERNEL_OPTIONS } from './images.ts';
import { PARTS } from './parts.ts';

/** Every enclave reaches its parent under this address. */
const PARENT_CID = 3;
/** Where `init` takes commands. */
const COMMAND_PORT = 5000;
/** Milliseconds that an emulated machine may take for a step, on a busy machine. */
const STEP_MS = 240_000;
/** The memory size of the enclave in docs/guides/aws.md#nitro-enclaves. */
const MEMORY = '1024M';
/** Debian's kernel finds virtio-mmio devices only through ACPI. */
const BOARD = 'acpi=on,rtc=on,pit=on,pic=on';

/** A program whose output is kept. */
class Program {
  output = '';
  readonly #child: ChildProcess;

  constructor(path: string, args: readonly string[]) {
    this.#child = spawn(path, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [this.#child.stdout, this.#child.stderr])
      stream?.setEncoding('utf8').on('data', (more: string) => (this.output += more));
  }

  /** Rejects with the output when the program ends first. */
  async until(what: string, isReached: () => boolean): Promise<void> {
    for (const end = Date.now() + STEP_MS; !isReached(); await delay(100))
      if (Date.now() > end || (this.#child.exitCode ?? this.#child.signalCode) !== null)
        throw new Error(`waited in vain for ${what}:\n${this.output}`);
  }

  stop(): void {
    this.#child.kill('SIGKILL');
  }
}

export class VirtualMachine extends Program {
  readonly cid: number;
  readonly #socket: string;

  constructor(folder: string, cid: number, machine: readonly string[]) {
    const emulation = ['-accel', 'tcg', '-cpu', 'max', '-m', MEMORY, '-L', join(PARTS.qemu, 'firmware')];
    const terminal = ['-nodefaults', '-no-user-config', '-no-reboot', '-display', 'none', '-serial', 'stdio'];
    const vsock = ['-chardev', `socket,id=vsock,path=${folder}/${cid}.device`];
    super(join(PARTS.qemu, 'bin/qemu-system-x86_64'), [...emulation, ...terminal, ...vsock, ...machine]);
    this.cid = cid;
    this.#socket = `${folder}/${cid}.host`;
  }

  /** Waits until the console has shown `words`. */
  shows(words: string): Promise<void> {
    return this.until(`"${words}" on the console`, () => this.output.includes(words));
  }

  /** Runs one line of shell beside the machine's command, with busybox, curl, openssl and socat. Rejects if it fails. */
  async run(command: string): Promise<string> {
    await this.shows('init: ready');
    const socket = connect({ path: this.#socket, signal: AbortSignal.timeout(STEP_MS) });
    socket.write(`CONNECT ${COMMAND_PORT}\n`);
    await once(socket, 'readable');
    socket.write(`${command}\n`);
    const answer = await text(socket);
    const output = /^OK \d+\n(.*)\nstatus 0\n$/s.exec(answer)?.[1];
    if (output === undefined) throw new Error(`${command} failed: ${answer}\nThe console:\n${this.output}`);
    return output;
  }
}

/** A parent instance and its enclaves, which reach each other over vsock. */
export class Instance {
  readonly #folder = mkdtempSync(join(tmpdir(), 'vsock-'));
  readonly #programs: Program[] = [];

  /** Starts the vsock devices. Each serves one boot. */
  async start(enclaveCids: readonly number[]): Promise<void> {
    const paths = [PARENT_CID, ...enclaveCids].map((cid) => [cid, `${this.#folder}/${cid}`] as const);
    const devices = paths.map(([cid, path]) => `--vm=guest-cid=${cid},socket=${path}.device,uds-path=${path}.host`);
    const daemon = new Program(join(PARTS.crates, 'bin/vhost-device-vsock'), devices);
    this.#programs.push(daemon);
    await daemon.until('the vsock devices', () => paths.every(([, path]) => existsSync(`${path}.device`)));
  }

  /** The parent has a network, on which 10.0.2.2 is the test's loopback. */
  bootParent(ramdisk: string): VirtualMachine {
    return this.#boot(PARENT_CID, [
      ['-machine', `microvm,memory-backend=memory,${BOARD}`],
      ['-object', `memory-backend-memfd,id=memory,size=${MEMORY},share=on`],
      ['-device', 'vhost-user-vsock-device,chardev=vsock'],
      ['-netdev', 'user,id=network', '-device', 'virtio-net-device,netdev=network'],
      ['-kernel', KERNEL, '-append', KERNEL_OPTIONS, '-initrd', ramdisk],
    ]);
  }

  /** @param identity the ids of the enclave and of its parent, which go into attestation documents */
  bootEnclave(cid: number, image: string, identity: Readonly<Record<'id' | 'parentId', string>>): VirtualMachine {
    return this.#boot(cid, [
      ['-machine', `nitro-enclave,vsock=vsock,id=${identity.id},parent-id=${identity.parentId},${BOARD}`],
      ['-kernel', image],
    ]);
  }

  #boot(cid: number, options: readonly (readonly string[])[]): VirtualMachine {
    const machine = new VirtualMachine(this.#folder, cid, options.flat());
    this.#programs.push(machine);
    return machine;
  }

  stop(): void {
    for (const program of this.#programs.splice(0).toReversed()) program.stop();
  }
}
