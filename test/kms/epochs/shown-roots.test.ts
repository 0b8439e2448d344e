import { X509Certificate } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { serveRoots } from '../../../src/kms/epochs/served-roots.ts';
import { ShownRoots } from '../../../src/kms/epochs/shown-roots.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { attestationIn } from '../../../src/kms/keys/rpc-certificate.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { certificateEnd } from '../../../src/lib/x509/certificate-end.ts';
import { readRootList } from '../../../src/lib/x509/dstack-extensions.ts';
import { certificatePem, parsePemChain } from '../../../src/lib/x509/pem.ts';
import { rootProtocol } from '../../../src/lib/x509/root-links.ts';
import { afterLeakAt, rootOf, signersAndKeys, storing } from '../../support/kms/held-roots.ts';

const ROOTS = 'ABCDE';
const services = await storing(ROOTS);
services.config.attestRpcCert = true;
/** Root D is current, and E is pending. */
const planned = await serveRoots(await services.store.load(), 3, 'start', services);
const afterLeak = { ...planned, keyring: new Keyring(afterLeakAt(ROOTS, 2), 3) };
const single = await storing('A').then(async (one) => serveRoots(await one.store.load(), 0, 'start', one));

const shown = (roots = planned, oldestRootEpoch = 0, config = {}) =>
  new ShownRoots(roots, { oldestRootEpoch }, { ...services.config, ...config });
const pinning = (letter: string, serverName = '') => ({
  serverName,
  protocols: ['h2', rootProtocol(rootOf(letter).rootCaKey.spki)],
});
const calling = (serverName: string) => ({ serverName, protocols: ['h2'] });
const chainOf = ({ cert }: { cert: string }) => parsePemChain(cert, 10).map(certificatePem);
const namesOf = (identity: { cert: string }) => new X509Certificate(identity.cert).subjectAltName;

describe('the root that a client is shown', () => {
  it.each([
    ['nothing', undefined, 0, 1],
    ['its pin', pinning('C'), 2, 2],
    ['the first root', pinning('A'), 0, 1],
    ['a pending root', pinning('E'), 3, 3],
    ['a foreign root', pinning('X'), 3, 3],
    ['a pin and another name', pinning('B', 'root-2.kms.example'), 1, 1],
    ['a name', calling('ROOT-2.kms.example'), 2, 2],
    ['the name of a later root', calling('root-999.kms'), 3, 3],
    ['the longest name', calling(`root-2${'.a'.repeat(123)}b`), 2, 2],
  ])('if it asks for %s', (_, hello, epoch, afterFirstIsLeft) => {
    expect([shown().epochFor(hello), shown(planned, 1).epochFor(hello)]).toEqual([epoch, afterFirstIsLeft]);
  });

  it.each([
    'root-2',
    'root-02.kms',
    'root-1000.kms',
    'xroot-2.kms',
    'root-2.kms_',
    'root-2..kms',
    `root-2${'.a'.repeat(124)}`,
  ])('is not chosen by the name %s', (name) => {
    expect(shown().epochFor(calling(name))).toBe(0);
  });
});

it('only a pin tells which root a client trusts, also if that root is no longer shown', () => {
  const hellos = [pinning('A'), pinning('C'), pinning('X'), calling('root-2.kms'), undefined];
  expect(hellos.map((hello) => shown(planned, 3).trustedBy(hello))).toEqual([0, 2, undefined, undefined, undefined]);
});

describe('the chain of a handshake', () => {
  // `D?` is the TLS certificate under root D, and `CD` the link from root C to root D.
  const signers = (identity: { cert: string }) => signersAndKeys(chainOf(identity), ROOTS);

  it('links every earlier root to the shown one', () => {
    const roots = shown();
    expect(signers(roots.identityFor(calling('root-2.kms')))).toBe('C? BC AB');
    expect(signers(roots.identityFor(pinning('B')))).toBe('B? AB');
    expect(signers(roots.currentIdentity)).toBe('D? CD BC AB');
    expect(roots.currentIdentity).toMatchObject({ key: p256KeyToPem(planned.keys.rpcKey), askForCertificate: true });
  });

  it('has a link from a leaked root only for a client that names its pin', () => {
    const roots = shown(afterLeak, 3);
    expect(signers(roots.identityFor(pinning('A')))).toBe('D? CD BC AB');
    expect(signers(roots.identityFor(calling('kms')))).toBe('D? CD');
    expect(signers(shown(afterLeak).currentIdentity)).toBe('D? CD');
  });

  it('is made once', () => {
    const roots = shown();
    expect(roots.identityFor(pinning('B'))).toBe(roots.identityFor(pinning('B')));
    expect(roots.linksTo(2)).toBe(roots.linksTo(2));
    expect(roots.linksTo(3)).toBe(planned.links);
  });
});

describe('the TLS certificate', () => {
  it('lists the pending root and the leaked ones, and has the evidence and the end of the ordinary one', () => {
    const [leaf = ''] = chainOf(shown(afterLeak).currentIdentity);
    const listed = readRootList(parseCertificate(parsePemChain(leaf, 1)[0]));
    expect(listed?.map(({ isLeaked }) => isLeaked)).toEqual([true, true, false, false, false]);
    expect(attestationIn(leaf)).not.toBeNull();
    expect([attestationIn(leaf), certificateEnd(leaf)]).toEqual([
      attestationIn(planned.rpcCert),
      certificateEnd(planned.rpcCert),
    ]);
  });

  it('is the ordinary one only for a single root and an ordinary name', () => {
    expect(shown(single).identityFor(calling('kms.example')).cert).toBe(single.rpcCert);
    expect(namesOf(shown(single).identityFor(calling('root-0.kms')))).toBe('DNS:kms.example, DNS:root-0.kms');
  });

  it('has the configured names, or else the stored one, or else the called one', () => {
    const config = { onboard: { autoBootstrapDomain: 'set.example' }, rpc: { altNames: ['alt.example'] } };
    const [roots, hello] = [shown(planned, 0, config), calling('root-1.kms')];
    expect(namesOf(roots.currentIdentity)).toBe('DNS:set.example, DNS:alt.example');
    expect(namesOf(roots.identityFor(hello))).toBe('DNS:set.example, DNS:alt.example, DNS:root-1.kms');
    const nameless = { ...planned, stored: { ...planned.stored, rpcDomain: null } };
    expect(namesOf(shown(nameless).identityFor(hello))).toBe('DNS:root-1.kms');
  });
});
