// Which table of the page has each key of fleet.toml.
import { fleetSchema, VMM_CPU_TYPE } from '../../src/cli/shared/fleet-file/fleet-schema.ts';
import { code, type Page } from './page.ts';
import { settingsParts } from './settings.ts';

export const page: Page = {
  path: 'docs/reference/fleet-file.md',
  parts: settingsParts(fleetSchema, {
    tables: {
      top: { keys: ['policy', 'root_ca', 'roots_url', 'settings'] },
      replicas: { keys: ['replica'] },
      machine: { keys: ['machine'] },
      gcp: { keys: ['gcp'] },
      timelock: { keys: ['timelock'] },
      apps: { keys: ['app'] },
    },
    defaults: { 'machine.cpu_type': code(VMM_CPU_TYPE) },
    repeated: ['replica[].machine'],
  }),
};
