import { type ClientHello, NO_HELLO, type TlsIdentity } from '../../http/caller/tls-session.js';
import { BoundedMap } from '../../lib/async/bounded-map.js';
import { p256KeyToPem } from '../../lib/crypto/p256-pem.js';
import { certificateEnd } from '../../lib/x509/certificate-end.js';
import { certificatePem } from '../../lib/x509/pem.js';
import { issueKmsRpc } from '../../lib/x509/profiles.js';
import { issueRootLinks, ROOT_PROTOCOL, rootProtocol } from '../../lib/x509/root-links.js';
import { defaultValidity, madeAt } from '../../lib/x509/validity.js';
import { attestationIn, listedRoots } from '../rpc-certificate.js';
import type { ServedEpochs } from './served-epochs.js';
import type { RootServices, ServedRoots } from './served-roots.js';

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

  /** The root epoch that the client asks for by ALPN or by the host name, brought into the range of the roots in use. */
  epochFor(hello = NO_HELLO): number {
    const { currentEpoch } = this.#roots.keyring;
    const protocol = protocolIn(hello);
    // A client that asks for nothing gets the oldest root in use, and one that pins an unknown root the current one.
    const asked = protocol === undefined ? (rootNameIn(hello)?.epoch ?? 0) : this.#protocols.indexOf(protocol);
    if (asked < 0) return currentEpoch;
    return Math.min(currentEpoch, Math.max(asked, this.#served.oldestRootEpoch));
  }

  /** The root that the client names as its trust anchor, also one that is no longer shown; undefined for none of ours. */
  trustedBy(hello = NO_HELLO): number | undefined {
    const epoch = this.#protocols.indexOf(protocolIn(hello) ?? '');
    return epoch < 0 ? undefined : epoch;
  }

  identityFor(hello: ClientHello): TlsIdentity {
    return this.#identity(this.epochFor(hello), rootNameIn(hello)?.hostName ?? '', protocolIn(hello) !== undefined);
  }

  /** For the admin listener. */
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
   * The TLS key and the certificate chain under the root of `epoch`.
   * @param namesPin true for a client that also sends its pin with each request for keys. Other clients get no link from a
   *   leaked root, because they would then hold keys from after the leak while they still trust the thief
   */
  #identity(epoch: number, name: string, namesPin: boolean): TlsIdentity {
    const { keyring, keys } = this.#roots;
    const linkCount = epoch - (namesPin ? 0 : keyring.firstSafeEpoch(epoch));
    return this.#identities.getOrCreate(`${epoch} ${linkCount} ${name}`, () => ({
      key: p256KeyToPem(keys.rpcKey),
      cert: [this.#certificate(epoch, name), ...this.linksTo(epoch).slice(0, linkCount)].join(''),
      askForCertificate: true,
    }));
  }

  /**
   * The TLS certificate under the root of `epoch`. It is for the key of `rpcCert`, and copies its evidence. `rpcCert` itself
   * is used only while there is one root, because it lists no pending root and no leak.
   */
  #certificate(epoch: number, name: string): string {
    const { keyring, keys, rpcCert, stored } = this.#roots;
    if (keyring.epochs.length === 1 && name === '') return rpcCert;
    const { onboard, rpc } = this.#config;
    const certificate = {
      domain: onboard.autoBootstrapDomain || stored.rpcDomain || name,
      altNames: name === '' ? rpc.altNames : [...rpc.altNames, name],
      spki: keys.rpcKey.spki,
      attestation: attestationIn(rpcCert),
      roots: listedRoots(keyring.epochs, keyring.firstSafeEpoch(keyring.currentEpoch)),
      validity: this.#validity,
    };
    return certificatePem(issueKmsRpc(certificate, keyring.at(epoch).rootCa));
  }

  get #validity(): ReturnType<typeof defaultValidity> {
    return defaultValidity(madeAt(certificateEnd(this.#roots.rpcCert)));
  }
}

function protocolIn({ protocols }: ClientHello): string | undefined {
  return protocols.find((protocol) => protocol.startsWith(ROOT_PROTOCOL));
}

/** Reads a server name such as root-1.kms.example.com. Returns null for any other name. */
function rootNameIn({ serverName }: ClientHello): { readonly hostName: string; readonly epoch: number } | null {
  const match = serverName.length > 253 ? null : ROOT_NAME.exec(serverName.toLowerCase());
  return match === null ? null : { hostName: match[0], epoch: Number(match[1]) };
}
