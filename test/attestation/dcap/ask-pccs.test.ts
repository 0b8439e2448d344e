import { expect, it } from 'vitest';
import { requestCollateral } from '../../../src/attestation/dcap/ask-pccs.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { crlDistributionPoint } from '../../../src/lib/x509/standard-extensions.ts';
import { pccsAnswer } from '../../support/attestation/pccs-answers.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { certificate, testKey } from '../../support/mini-ca.ts';
import { signedCollateral, WANTED } from '../../support/signed-collateral.ts';

const PCCS = 'http://pccs.invalid';
const collateral = signedCollateral();

/** Asks a service that has the root's revocation list only at the URL in its certificate. */
function requestWithListAt(location: string) {
  const { der } = certificate({ subject: 'Root', key: testKey('root'), extensions: [crlDistributionPoint(location)] });
  return requestCollateral(PCCS, WANTED, async (url) => {
    if (url === location) return { status: 200, headers: {}, body: collateral.rootCaCrl };
    if (url.endsWith('/rootcacrl')) return { status: 404, headers: {}, body: new Uint8Array() };
    return pccsAnswer({ ...collateral, qeIdentityIssuerChain: certificatePem(der) }, url.slice(PCCS.length));
  });
}

it("the root's revocation list is fetched from the service that names it", async () => {
  expect((await requestWithListAt(`${PCCS}/list`)).rootCaCrl).toEqual(collateral.rootCaCrl);
});

it.each(['http://[', 'http://user@pccs.invalid/list', 'http://:word@pccs.invalid/list', 'http://other.invalid/list'])(
  "the root's revocation list is not fetched from %s",
  async (location) => {
    await expect(requestWithListAt(location)).rejects.toEqual(refusedWith('COLLATERAL_UNAVAILABLE', 'answered 404'));
  },
);
