import { createHash } from 'node:crypto';
import { LOCAL_KEY_PROVIDER } from './guest/launch.ts';

/** A physical TDX machine. Its guests meet a change at their next boot. docs/reference/hosts.md says what each does. */
export interface Host {
  /** Stands for the processor's own secrets, and so for its device id. */
  readonly name: string;
  /** The processor's security version, which an update of the microcode or the BIOS raises. */
  cpuSvn: number;
  qemu: string;
  /** MRENCLAVE of its key provider. */
  keyProvider: string;
}

export const newHost = (name: string): Host => ({ name, cpuSvn: 1, qemu: '9.2.1', keyProvider: LOCAL_KEY_PROVIDER });

export const ppidOf = ({ name }: Host): Buffer => createHash('sha256').update(name).digest().subarray(0, 16);
export const deviceIdOf = (host: Host): string => createHash('sha256').update(ppidOf(host)).digest('hex');
