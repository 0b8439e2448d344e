// UEFI variables, written into OVMF's empty store as an earlier system on the same VM would leave them.
export interface Variable {
  readonly name: string;
  /** The GUID's bytes as they are stored, in hex. */
  readonly vendor: string;
  readonly value: Uint8Array;
}

const UEFI = '61dfe48bca93d211aa0d00e098032b8c';
const SYSTEMD = '4b64f28c0b4b8f4293876d876050dc67';
/** After the headers of the firmware volume and of the store. */
const FIRST_VARIABLE = 0x64;
/** The start mark, the state "added", and the attributes of a lasting variable that the system can read. */
const HEADER_START = 'aa553f0007000000';

const wide = (text: string): Buffer => Buffer.from(`${text}\0`, 'utf16le');
const u16 = (value: number): Buffer => Buffer.of(value & 0xff, value >> 8);

/** Entries that the firmware tries in this order. Each names a file on any disk. */
export function loadOptions(
  kind: 'Boot' | 'Driver' | 'SysPrep',
  ...entries: readonly { readonly path: string; readonly commandLine?: string }[]
): Variable[] {
  const options = entries.map(({ path, commandLine }, index) => {
    const file = wide(`/${path}`.replaceAll('/', '\\'));
    const devicePath = Buffer.concat([Buffer.of(4, 4), u16(4 + file.length), file, Buffer.of(0x7f, 0xff, 4, 0)]);
    const active = Buffer.of(1, 0, 0, 0);
    const data = commandLine === undefined ? [] : [wide(commandLine)];
    const value = Buffer.concat([active, u16(devicePath.length), wide('added'), devicePath, ...data]);
    return { name: `${kind}000${index}`, vendor: UEFI, value };
  });
  const order = Buffer.concat(entries.map((_, index) => u16(index)));
  return [...options, { name: `${kind}Order`, vendor: UEFI, value: order }];
}

/** Without Secure Boot, systemd 257 reads this variable as a part of the kernel's command line. */
export function systemdOptions(text: string): Variable {
  return { name: 'SystemdOptions', vendor: SYSTEMD, value: wide(text) };
}

export function storeWith(emptyStore: Uint8Array, variables: readonly Variable[]): Buffer {
  const store = Buffer.from(emptyStore);
  let at = FIRST_VARIABLE;
  for (const { name, vendor, value } of variables) {
    const header = Buffer.alloc(60);
    header.write(HEADER_START, 'hex');
    header.writeUInt32LE(wide(name).length, 36);
    header.writeUInt32LE(value.length, 40);
    header.write(vendor, 44, 'hex');
    const length = Buffer.concat([header, wide(name), value]).copy(store, at);
    at += Math.ceil(length / 4) * 4;
  }
  return store;
}
