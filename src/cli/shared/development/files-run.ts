import { existsSync } from 'node:fs';
import { attempt } from '../../attempt.ts';
import { readManifest } from './folder.ts';
import { visibleSystem } from './system-file.ts';

/** The files that the user's development system has run under this id and that still exist, the earliest first. */
export function filesRunUnder(appId: string): string[] {
  const system = visibleSystem();
  const { applications = {} } = (system && attempt(() => readManifest(system.directory))) ?? {};
  return Object.keys(applications).filter((file) => applications[file]?.appId === appId && existsSync(file));
}
