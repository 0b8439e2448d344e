// Stands in for `dstack-util gateway-refresh`.
import { deviceEvidence } from '../../../../src/attester/device-evidence.js';
import { register } from './registration.js';
import { sysConfig } from './shared-files.js';

await register(await deviceEvidence({ vmConfig: sysConfig().vm_config, mrConfig: '', appId: null, environment: {} }));
