import { littleEndian } from '../little-endian.ts';
import { ascii } from './template.ts';

const TABLES = 'etc/acpi/tables';
const RSDP = 'etc/acpi/rsdp';
const FILE_BYTES = 4096;
const COMMAND_BYTES = 128;
const NAME_BYTES = 56;

/** Where a table lies in the file with all tables. */
export interface Place {
  readonly name: string;
  readonly offset: number;
  readonly length: number;
}

/**
 * The file `etc/table-loader`: commands for the firmware to place the tables, link them and fill in their checksums
 * (notes/image-measurement.md section 3.7).
 */
export function loaderOf(places: readonly Place[]): Uint8Array {
  const commands = [allocate(RSDP, 16, 2), allocate(TABLES, 64, 1)];
  for (const { name, offset, length } of places) {
    if (name === 'FACP') commands.push(pointer(offset + 36, 4), pointer(offset + 40, 4), pointer(offset + 140, 8));
    if (name === 'RSDT') for (let at = 36; at < length; at += 4) commands.push(pointer(offset + at, 4));
    commands.push(checksum(TABLES, offset + 9, offset, length));
  }
  commands.push(command(2, RSDP, name56(TABLES), littleEndian(16, 4), Uint8Array.of(4)), checksum(RSDP, 8, 0, 20));
  const file = new Uint8Array(FILE_BYTES);
  file.set(Buffer.concat(commands));
  return file;
}

/** The file `etc/acpi/rsdp`, which points to the RSDT. */
export function rsdpOf(places: readonly Place[]): Uint8Array {
  const rsdt = places.find(({ name }) => name === 'RSDT')?.offset ?? 0;
  return Buffer.concat([ascii('RSD PTR \0BOCHS \0'), littleEndian(rsdt, 4)]);
}

function allocate(file: string, alignment: number, zone: number): Uint8Array {
  return command(1, file, littleEndian(alignment, 4), Uint8Array.of(zone));
}

function pointer(offset: number, size: number): Uint8Array {
  return command(2, TABLES, name56(TABLES), littleEndian(offset, 4), Uint8Array.of(size));
}

function checksum(file: string, result: number, start: number, length: number): Uint8Array {
  return command(3, file, littleEndian(result, 4), littleEndian(start, 4), littleEndian(length, 4));
}

function command(kind: number, file: string, ...fields: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(COMMAND_BYTES);
  bytes.set(Buffer.concat([littleEndian(kind, 4), name56(file), ...fields]));
  return bytes;
}

function name56(file: string): Uint8Array {
  const bytes = new Uint8Array(NAME_BYTES);
  bytes.set(ascii(file));
  return bytes;
}
