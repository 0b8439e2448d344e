// Stands in for `dstack-util gateway-refresh`.
import { deviceEvidence } from '../../../../src/attester/device-evidence.ts';
import { register } from './registration.ts';
import { sysConfig } from './shared-files.ts';

await register(await deviceEvidence({ vmConfig: sysConfig().vm_config, mrConfig: '', appId: null, environment: {} }));
