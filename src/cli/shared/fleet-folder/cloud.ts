// Facts that a command has looked up once, and that fleet.toml therefore need not state.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { keep, keepJson, readKept, readKeptJson } from './disk.ts';
import type { Folder } from './paths.ts';

const projectSchema = z.object({ project: z.string(), number: z.string().regex(/^\d+$/) });
const projectFile = ({ directory }: Folder): string => join(directory, 'gcp.json');

/** null unless the folder has the number of the project with this id. */
export function projectNumberOf(folder: Folder, project: string): string | null {
  const known = readKeptJson(projectFile(folder), projectSchema);
  return known?.project === project ? known.number : null;
}

export function saveProjectNumber(folder: Folder, project: string, number: string): Promise<void> {
  return keepJson(projectFile(folder), { project, number });
}

export const pinFile = ({ directory }: Folder, host: string): string => join(directory, 'pins', `${host}.pem`);

/** With LF line ends, since the text is measured. It is null if there is no such file. */
export function readPin(folder: Folder, host: string): string | null {
  const path = pinFile(folder, host);
  return existsSync(path) ? readKept(path).replaceAll('\r\n', '\n') : null;
}

export const savePin = (folder: Folder, host: string, pem: string): Promise<void> => keep(pinFile(folder, host), pem);
