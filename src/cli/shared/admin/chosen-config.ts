import { existsSync } from 'node:fs';
import { DEFAULT_FILES } from '../../../kms/config/kms-config.ts';
import { borrowKmsConfig, inDevelopmentShell } from '../development/system-file.ts';

/** True only in a shell of `dstack dev`, and only where no other configuration is named or present. */
export const wantsDevelopmentKms = (file: string | null): boolean =>
  file === null && inDevelopmentShell() && !DEFAULT_FILES.some((path) => existsSync(path));

/** `--config` of a command about a KMS. @throws CommandError USAGE */
export const chosenKmsConfig = (file: string | null): string | null =>
  wantsDevelopmentKms(file) ? borrowKmsConfig() : file;
