// The guest's copy of the host's files, and what the boot flow adds to it.
import { existsSync, readFileSync } from 'node:fs';

export const SHARED = '/dstack/.host-shared';

export interface SysConfig {
  readonly kms_urls: readonly string[];
  readonly gateway_urls: readonly string[];
  readonly vm_config: string;
  readonly mr_config?: string;
}

export const shared = (name: string): Buffer | null =>
  existsSync(`${SHARED}/${name}`) ? readFileSync(`${SHARED}/${name}`) : null;

export const sharedJson = <T>(name: string): T => JSON.parse(String(shared(name) ?? '{}')) as T;

export const sysConfig = (): SysConfig => sharedJson('.sys-config.json');
