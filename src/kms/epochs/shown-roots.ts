// To *show* a root is to present a TLS certificate that it has signed. A client asks for a root with an ALPN protocol
// that names its pin, or with a host name such as root-1.kms.example.com. A *link* certificate is an earlier root's
// signature on a later root.
import { type ClientHello, NO_HELLO, type TlsIdentity } from '../../http/caller/tls-session.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { issueKmsRpc } from '../../lib/x509/profiles.ts';
import { issueRootLinks, ROOT_PROTOCOL, rootProtocol } from '../../lib/x509/root-links.ts';
import { defaultValidity, madeAt } from '../../lib/x509/validity.ts';
import { attestationIn, listedRoots } from '../keys/rpc-certificate.ts';
import type { ServedEpochs } from './served-epochs.ts';
import type { RootServices, ServedRoots } from './served-roots.ts';

const ROOT_NAME = /^root-(0|[1-9]\d{0,2})(\.[a-z0-9-]{1,63})+$/;
/** The cache of certificates is bounded, because anybody can make up host names. */
const KEPT_IDENTITIES = { capacity: 64, maxKeyLength: 300 };

/**
 * The root that this KMS shows on each connection (spec/rotation.md section 3). A guest takes that root as its trust
 * anchor, and compares it with its pin, before the KMS knows the application. So only the TLS handshake can choose.
 */
export class ShownRoots {
  readonly #roots: ServedRoots;
  readonly #served: Pick<ServedEpochs, 'oldestRootEpoch'>;
  readonly #config: RootServices['config'];
  readonly #protocols: readonly string[];
  readonly #identities = new BoundedMap<TlsIdentity>(KEPT_IDENTITIES);
  readonly #links = new Map<number, readonly string[]>();

  constructor(roots: ServedRoots, served: Pick<ServedEpochs, 'oldestRootEpoch'>, config: RootServices['config']) {
    this.#roots = roots;
    this.#served = served;
    this.#config = config;
    this.#protocols = roots.keyring.epochs.map(({ rootCaKey }) => rootProtocol(rootCaKey.spki));
    this.#links.set(roots.keyring.currentEpoch, roots.links);
  }

  /**
   * Chooses the epoch of the root to show to a client: the one that it asks for by ALPN, or else by host name. The
   * result is never earlier than the oldest root in use, and never later than the current one.
   */
  epochFor(hello = NO_HELLO): number {
    const { currentEpoch } = this.#roots.keyring;
    const protocol = rootProtocolIn(hello);
    // A client that asks for nothing gets the oldest root in use, and one that pins an unknown root the current one.
    const asked = protocol === undefined ? (rootNameIn(hello)?.epoch ?? 0) : this.#protocols.indexOf(protocol);
    if (asked < 0) return currentEpoch;
    return Math.min(currentEpoch, Math.max(asked, this.#served.oldestRootEpoch));
  }

  /**
   * Returns the epoch of the root that the client pins by ALPN, even if that root is no longer shown. Returns undefined
   * if the client pins no root of this KMS.
   */
  trustedBy(hello = NO_HELLO): number | undefined {
    const epoch = this.#protocols.indexOf(rootProtocolIn(hello) ?? '');
    return epoch < 0 ? undefined : epoch;
  }

  /** Returns the TLS key and the certificate chain with which to answer this client's handshake. */
  identityFor(hello: ClientHello): TlsIdentity {
    return this.#identity(this.epochFor(hello), rootNameIn(hello)?.hostName ?? '', rootProtocolIn(hello) !== undefined);
  }

  /** The TLS key and the certificate chain under the current root, which the admin listener uses. */
  get currentIdentity(): TlsIdentity {
    return this.#identity(this.#roots.keyring.currentEpoch, '', false);
  }

  /** The link certificates that lead from earlier roots to that of `epoch`, the newest first. */
  linksTo(epoch: number): readonly string[] {
    const authorities = this.#roots.keyring.epochs.slice(0, epoch + 1).map(({ rootCa }) => rootCa);
    const links = this.#links.get(epoch) ?? issueRootLinks(authorities, this.#validity);
    this.#links.set(epoch, links);
    return links;
  }

  /**
   * Returns the TLS key and the certificate chain under the root of `epoch`.
   * @param rootHostName the "root-N." host name that the client has called, or ""
   * @param namesPin true for a client that pins a root by ALPN, and so also sends its pin with each request for keys.
   *   Other clients get no link from a leaked root, because they would then get keys from after the leak while they
   *   still trust the thief's root
   */
  #identity(epoch: number, rootHostName: string, namesPin: boolean): TlsIdentity {
    const { keyring, keys } = this.#roots;
    const linkCount = epoch - (namesPin ? 0 : keyring.firstSafeEpoch(epoch));
    return this.#identities.getOrCreate(`${epoch} ${linkCount} ${rootHostName}`, () => ({
      key: p256KeyToPem(keys.rpcKey),
      cert: [this.#certificate(epoch, rootHostName), ...this.linksTo(epoch).slice(0, linkCount)].join(''),
      askForCertificate: true,
    }));
  }

  /**
   * Returns the TLS certificate under the root of `epoch`, valid also for `rootHostName` unless that is "". It has the
   * key and the evidence of the KMS's ordinary certificate, `rpcCert`. That one lists no pending root and no leak, so
   * it is itself returned only while there is a single root.
   */
  #certificate(epoch: number, rootHostName: string): string {
    const { keyring, keys, rpcCert, stored } = this.#roots;
    if (keyring.epochs.length === 1 && rootHostName === '') return rpcCert;
    const { onboard, rpc } = this.#config;
    const certificate = {
      domain: onboard.autoBootstrapDomain || stored.rpcDomain || rootHostName,
      altNames: rootHostName === '' ? rpc.altNames : [...rpc.altNames, rootHostName],
      spki: keys.rpcKey.spki,
      attestation: attestationIn(rpcCert),
      roots: listedRoots(keyring.epochs, keyring.firstSafeEpoch(keyring.currentEpoch)),
      validity: this.#validity,
    };
    return certificatePem(issueKmsRpc(certificate, keyring.at(epoch).rootCa));
  }

  /** The validity of the certificates issued here. It is counted from when `rpcCert` was made, not from now. */
  get #validity(): ReturnType<typeof defaultValidity> {
    return defaultValidity(madeAt(certificateEnd(this.#roots.rpcCert)));
  }
}

function rootProtocolIn({ protocols }: ClientHello): string | undefined {
  return protocols.find((protocol) => protocol.startsWith(ROOT_PROTOCOL));
}

/** Reads a server name such as root-1.kms.example.com. Returns null for any other name. */
function rootNameIn({ serverName }: ClientHello): { readonly hostName: string; readonly epoch: number } | null {
  const match = serverName.length > 253 ? null : ROOT_NAME.exec(serverName.toLowerCase());
  return match === null ? null : { hostName: match[0], epoch: Number(match[1]) };
}
