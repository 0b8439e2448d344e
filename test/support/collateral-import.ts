import { mkdirSync } from 'node:fs';
import { runCollateralImport } from '../../src/cli/collateral/import.ts';

/** `dstack collateral import`, into a folder that its service has created. */
export const importIntoCache: typeof runCollateralImport = (options, io) => {
  mkdirSync(options.cacheDir, { recursive: true });
  return runCollateralImport(options, io);
};
