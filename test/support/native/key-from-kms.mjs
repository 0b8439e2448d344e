// A program in an enclave: asks the KMS at the URL given for a key, through the proxy of the environment, and prints it.
import { NO_SOURCES } from '../../../dist/src/attestation/sources.js';
import { encodeAttestation } from '../../../dist/src/attestation/wire/decode.js';
import { DstackKms } from '../../../dist/src/client/index.js';
import { createDevelopmentNitro, developmentPcrs } from '../../../dist/src/simulator/nitro/nitro-platform.js';
import { developmentRoots } from '../../../dist/src/simulator/roots.js';
import { createDevelopmentCollateralGetter } from '../../../dist/src/simulator/tdx/tdx-collateral.js';
import { createDevelopmentTdxPki } from '../../../dist/src/simulator/tdx/tdx-pki.js';

const [url, root, seed, appId] = process.argv.slice(2);
const key = Buffer.from(seed, 'hex');
const clock = () => Date.now() / 1000;
const machine = { seed: key, clock, pcrs: developmentPcrs(key), appId: Buffer.from(appId, 'hex') };
const enclave = createDevelopmentNitro(machine);
const kms = new DstackKms({
  urls: [url],
  root,
  attest: async (reportData) => encodeAttestation(await enclave.attest(reportData)),
  trustRoots: developmentRoots(key),
  sources: { ...NO_SOURCES, collateral: createDevelopmentCollateralGetter(createDevelopmentTdxPki(key), clock) },
});
process.stdout.write(Buffer.from(await kms.getKey('wallet')).toString('hex'));
