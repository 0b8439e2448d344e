import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { collateral, level, qeIdentity, quote, sgxTcbInfo } from './mini-platform.ts';

// Quotes with their collateral as JSON, valid under `root` at `NOW` of mini-platform.ts.

/** Up to date. Padded with zeros, as quotes of real machines are. */
export const TDX_SAMPLE = {
  quote: Uint8Array.of(...quote(), ...new Uint8Array(70)),
  collateral: collateralJson(collateral()),
};

export const SGX_SAMPLE = {
  quote: quote({ version: 3 }),
  collateral: collateralJson(
    collateral({
      tcb: sgxTcbInfo({
        tcbLevels: [level({ tdx: null, status: 'SWHardeningNeeded', advisories: ['INTEL-SA-00615'] })],
      }),
      qe: qeIdentity({ id: 'QE' }),
    }),
  ),
};
