import { X509Certificate } from 'node:crypto';

/** The OID 1.3.6.1.4.1.62397.1.10, and the heads of the two OCTET STRINGs around its four bytes. */
const APP_EPOCH = Buffer.from('060a2b0601040183e73d010a04060404', 'hex');

/** Null unless the certificate has upstream's extension with the app epoch of its CA, in upstream's form. */
function appEpochIn(pem: string): number | null {
  const { raw } = new X509Certificate(pem);
  const at = raw.indexOf(APP_EPOCH);
  return at === -1 ? null : raw.readUInt32BE(at + APP_EPOCH.length);
}

/** What a chain from `SignCert` says about its epoch. Throws unless the second certificate has signed the first. */
export function issuedUnder(chain: unknown): { readonly appEpoch: number | null; readonly issuerKey: string } {
  const [leaf = '', ca = ''] = chain as string[];
  const { publicKey } = new X509Certificate(ca);
  if (!new X509Certificate(leaf).verify(publicKey)) throw new Error('the CA has not signed the leaf');
  return { appEpoch: appEpochIn(leaf), issuerKey: publicKey.export({ format: 'der', type: 'spki' }).toString('hex') };
}
