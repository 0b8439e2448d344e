import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Bench } from '../bench.ts';

export const MIB = 1024 * 1024;
/** An input of this many times the size may cost this many times the CPU. */
export const GROWTH = 10;

/** Writes that many drawn bytes, and returns the path of their file. */
export function fileOf({ directory, draws }: Bench, bytes: number): string {
  const file = join(directory, draws.name());
  writeFileSync(file, draws.bytes(bytes));
  return file;
}
